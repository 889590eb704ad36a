export default { count: 0 };

export const frozenMap = Object.freeze(new Map<string, number>());
export const ids = [1, 2, 3].values();
export const letter = /\w/g;

export function Point(this: { x: number }, x: number): void {
  this.x = x;
}
Point.prototype.x = 0;
