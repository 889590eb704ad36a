// Linked into the static programs of a release. By default, glibc loads a shared library for each source that
// /etc/nsswitch.conf names. A static program crashes if such a library belongs to another version of glibc.
#include <nss.h>

__attribute__((constructor)) static void use_builtin_sources(void) {
    __nss_configure_lookup("hosts", "files dns");
    __nss_configure_lookup("passwd", "files");
}
