// One gesture runs an action once.

/** @param {Event} event */
function swallow(event) {
  event.preventDefault();
  event.stopPropagation();
}

/**
 * A node can answer between the two clicks of a double click, and the second can hit the dialog that the first has opened.
 * @param {MouseEvent} event
 */
function dropSecondClick(event) {
  if (event.detail > 1 && event.target instanceof Element && event.target.closest("button")) swallow(event);
}

/** @param {KeyboardEvent} event */
function dropHeldEnter(event) {
  const isInText = event.target instanceof Element && event.target.matches("textarea:not(.line *)");
  if (event.repeat && event.key === "Enter" && (!isInText || event.ctrlKey || event.metaKey)) swallow(event);
}

addEventListener("click", dropSecondClick, true);
addEventListener("keydown", dropHeldEnter, true);

/**
 * Ignores a call while the one before it runs.
 * @template {unknown[]} Arguments
 * @param {(...args: Arguments) => unknown} act
 */
export function once(act) {
  let isRunning = false;
  return async (/** @type {Arguments} */ ...args) => {
    if (isRunning) return;
    isRunning = true;
    try {
      await act(...args);
    } finally {
      isRunning = false;
    }
  };
}
