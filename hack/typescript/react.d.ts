// What the client's hooks use of React, so that they are checked without its package.
declare module "react" {
  export function useState<T>(first: T): [T, (next: T | ((last: T) => T)) => void];
  export function useEffect(effect: () => (() => void) | undefined, inputs: unknown[]): void;
  export function useCallback<T>(callback: T, inputs: unknown[]): T;
  export function useRef<T>(first: T): { current: T };
  export function useSyncExternalStore<T>(
    listen: (changed: () => void) => () => void,
    read: () => T,
    first: () => T,
  ): T;
}
