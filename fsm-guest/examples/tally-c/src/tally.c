// Counts words. Implements the functions that `wit-bindgen c` declares for the world `stored`.
//
// The state is the host's map: a key is a word, and its value is the count in 8 bytes.
//
// Memory: the callee owns lists and strings that it receives, and frees them with the functions of
// the bindings. The bindings free what is returned, once the host has copied it.

#include <stdlib.h>
#include <string.h>

#include "stored.h"

// Short names for types of the bindings.
typedef stored_list_u8_t bytes_t;
typedef rkv_fsm_types_context_t context_t;
typedef rkv_fsm_types_description_t description_t;
typedef rkv_fsm_types_failure_t failure_t;
typedef exports_rkv_stored_machine_done_t done_t;
typedef exports_rkv_stored_machine_list_event_t events_t;

#define NAME "tally"
#define VERSION "0.1.0-c"
#define PROTOCOL "rkv:tally@1"
#define SCHEMA 1

#define MAX_WORD_BYTES 64

enum { MALFORMED = 1, FOREIGN_STATE = 5 };

// Traps if there is no memory left, and the host undoes the call.
static void *copy_of(const void *data, size_t size) {
    void *copy = malloc(size);
    if (copy == NULL) {
        abort();
    }
    return memcpy(copy, data, size);
}

static bytes_t decimal(uint64_t number) {
    uint8_t digits[20];
    size_t start = sizeof digits;
    do {
        digits[--start] = (uint8_t)('0' + number % 10);
        number /= 10;
    } while (number > 0);
    size_t length = sizeof digits - start;
    return (bytes_t){copy_of(digits + start, length), length};
}

static bool refuse(failure_t *failure, uint32_t code, const char *message) {
    failure->code = code;
    stored_string_dup(&failure->message, message);
    return false;
}

static uint64_t count_of(bytes_t *word) {
    uint64_t count = 0;
    bytes_t value;
    if (rkv_stored_state_get(word, &value)) {
        if (value.len != sizeof count) {
            abort();
        }
        memcpy(&count, value.ptr, sizeof count);
        stored_list_u8_free(&value);
    }
    return count;
}

static bool is_own(const description_t *module) {
    return module->schema == SCHEMA && module->name.len == strlen(NAME) &&
           memcmp(module->name.ptr, NAME, strlen(NAME)) == 0;
}

void exports_rkv_stored_machine_describe(description_t *description) {
    uint32_t schema = SCHEMA;
    stored_string_t protocol;
    stored_string_dup(&protocol, PROTOCOL);
    stored_string_dup(&description->name, NAME);
    stored_string_dup(&description->version, VERSION);
    description->schema = schema;
    description->reads_schemas = (stored_list_u32_t){copy_of(&schema, sizeof schema), 1};
    description->protocols = (stored_list_string_t){copy_of(&protocol, sizeof protocol), 1};
}

bool exports_rkv_stored_machine_adopt(context_t *now, description_t *before, failure_t *failure) {
    rkv_fsm_types_context_free(now);
    if (before == NULL) {
        return true;
    }
    bool is_readable = is_own(before);
    rkv_fsm_types_description_free(before);
    return is_readable || refuse(failure, FOREIGN_STATE, "the state of another machine or schema");
}

bool exports_rkv_stored_machine_apply(context_t *now, bytes_t *word, done_t *done,
                                      failure_t *failure) {
    rkv_fsm_types_context_free(now);
    if (word->len > MAX_WORD_BYTES) {
        stored_list_u8_free(word);
        return refuse(failure, MALFORMED, "a word has at most 64 bytes");
    }
    uint64_t count = count_of(word) + 1;
    rkv_stored_state_set(word, &(bytes_t){(uint8_t *)&count, sizeof count});
    // The event takes over the memory of the word.
    rkv_fsm_types_event_t event = {.key = *word, .data = decimal(count)};
    done->response = decimal(count);
    done->events = (events_t){copy_of(&event, sizeof event), 1};
    return true;
}

// Never called, because this machine never calls `wake-at`.
void exports_rkv_stored_machine_wake(context_t *now, uint32_t traps, events_t *events) {
    (void)traps;
    rkv_fsm_types_context_free(now);
    *events = (events_t){NULL, 0};
}

bool exports_rkv_stored_machine_query(context_t *now, bytes_t *word, bytes_t *answer,
                                      failure_t *failure) {
    (void)failure;
    rkv_fsm_types_context_free(now);
    *answer = decimal(count_of(word));
    stored_list_u8_free(word);
    return true;
}
