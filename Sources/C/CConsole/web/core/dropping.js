// A file that is dropped anywhere on the console becomes a new source, or a release if it holds SQL.

/** @type {File | null} */
let waiting = null;
const drops = new EventTarget();

/**
 * Calls `take` with the file that has led to this page, and with later ones.
 * @param {AbortSignal} signal @param {(file: File) => void} take
 */
export function onDrop(signal, take) {
  function hand() {
    if (waiting && !signal.aborted) take(waiting);
    waiting = null;
  }
  drops.addEventListener('drop', hand, {signal});
  if (!signal.aborted) hand();
}

/** @param {AbortSignal} signal */
export function acceptDrops(signal) {
  /** @param {DragEvent} event */
  function handle(event) {
    if (!event.dataTransfer || !event.dataTransfer.types.includes('Files')) return;
    event.preventDefault();
    document.body.classList.toggle('dragging', event.type === 'dragover');
    if (event.type !== 'drop' || !event.dataTransfer.files.length) return;
    waiting = event.dataTransfer.files[0];
    const page = /\.sql$/i.test(waiting.name) ? '#/releases' : '#/new';
    if (location.hash === page) drops.dispatchEvent(new Event('drop'));
    else location.hash = page;
  }
  for (const name of /** @type {const} */ (['dragover', 'dragleave', 'drop'])) window.addEventListener(name, handle, {signal});
}
