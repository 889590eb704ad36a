// Keeps the keyboard's place when the element that has the focus leaves the page.

/** @param {Element} element */
const nameOf = (element) => element.ariaLabel ?? element.textContent;

/**
 * Focuses an element that is no control. Tab then goes on from there.
 * @param {HTMLElement} element
 */
export function focusPlace(element) {
  if (!element.hasAttribute("tabindex")) element.tabIndex = -1;
  element.focus({ preventScroll: true });
}

/**
 * Moves a lost focus to the control that has replaced the old one, or else to the nearest part that is still there.
 * @param {HTMLElement} main @param {AbortSignal} signal
 */
export function keepFocus(main, signal) {
  /**
   * The element that had the focus last, outside of dialogs, and its ancestors.
   * @type {HTMLElement[]}
   */
  let path = [];
  /** @param {Event} event */
  const note = (event) => {
    const elements = event.composedPath().filter((it) => it instanceof HTMLElement);
    if (!elements.some((it) => it.localName === "dialog")) path = elements;
  };
  const restore = () => {
    if (document.activeElement !== document.body || document.querySelector("dialog")) return;
    const [lost] = path;
    const near = path.find((it) => main.contains(it) && it.offsetParent) ?? main;
    const twin = lost && [...near.querySelectorAll(lost.localName)].find((it) => nameOf(it) === nameOf(lost));
    if (twin instanceof HTMLElement) twin.focus({ preventScroll: true });
    if (document.activeElement === document.body) focusPlace(near);
  };
  const observer = new MutationObserver(() => path[0]?.isConnected === false && restore());
  observer.observe(main, { childList: true, subtree: true });
  signal.addEventListener("abort", () => observer.disconnect());
  addEventListener("focusin", note, { signal });
  // The event does not bubble, and the dialog leaves the page only in its own listener.
  addEventListener("close", () => setTimeout(restore), { signal, capture: true });
}
