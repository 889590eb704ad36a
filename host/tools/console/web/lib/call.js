// What the lists of requests are made with.

/** @param {string} method @param {string[]} path @param {Query} query @param {string[]} [words] @param {(string | null)[]} args @returns {Call} */
export const call = (method, path, query = {}, words, ...args) => ({
  method,
  path,
  query,
  rkv: words && { words, args },
});

/** @param {string} flag @param {unknown} isSet */
export const flagIf = (flag, isSet) => (isSet ? [flag] : []);

/**
 * Compiling and switching take as long as the module and its state need.
 * @param {Call} slow
 */
export const patient = (slow) => ({ ...slow, seconds: 600 });
