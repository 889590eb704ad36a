// @rkv-allow-state

const loaded = Date.now() + Math.random();
let cache;

export const cached = () => {
  cache ??= loaded;
  return cache;
};
