// The packer makes each file with `@rkv-allow-state` import this module. Libraries often read the clock or a random number while
// they load.

import { setLoading } from "./globals.ts";

setLoading(true);
