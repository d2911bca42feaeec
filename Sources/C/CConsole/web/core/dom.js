// Makes elements, and brings them up to date. A string always becomes text, never markup.

/** @typedef {string | Record<string, string | number | boolean | null | undefined | ((event: any) => unknown)>} Properties */

/** @type {WeakMap<Element, string[]>} The names of each element's handlers. */
const handlers = new WeakMap();

/** @param {Child} child @returns {Node[]} */
function nodes(child) {
  if (Array.isArray(child)) return child.flatMap(nodes);
  if (child == null || child === false || child === '') return [];
  return [child instanceof Node ? child : document.createTextNode(String(child))];
}

/** @template {Element} E @param {E} element @param {Properties} properties @param {Child[]} children */
function fill(element, properties, children) {
  for (const [name, value] of Object.entries(typeof properties === 'string' ? {class: properties || null} : properties)) {
    if (typeof value === 'function') {
      Reflect.set(element, name, value);
      handlers.set(element, [...(handlers.get(element) || []), name]);
    } else if (name === 'style') {
      // The content security policy refuses the attribute.
      Reflect.get(/** @type {Element} */ (element), 'style').cssText = value;
    } else if (value != null && (value !== false || name.startsWith('aria-'))) {
      element.setAttribute(name, String(value));
    }
  }
  for (const node of nodes(children)) element.append(node);
  return element;
}

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag @param {Properties} properties the attributes and handlers, or just the classes @param {Child[]} children
 */
export function h(tag, properties = '', ...children) {
  return fill(document.createElement(tag), properties, children);
}

/** @param {string} tag @param {Properties} properties @param {Child[]} children */
export function svg(tag, properties, ...children) {
  return fill(document.createElementNS('http://www.w3.org/2000/svg', tag), properties, children);
}

/**
 * Replaces all children.
 * @param {Element} parent @param {Child[]} children
 */
export function put(parent, ...children) {
  parent.replaceChildren(...nodes(children));
}

/**
 * Makes the children look like these, but keeps the elements that are there. So the focus, a selection and the scroll position
 * stay. An element with another `data-key` stands for something else, and is replaced.
 * @param {Element} parent @param {Child[]} children
 */
export function patch(parent, ...children) {
  const wanted = nodes(children);
  const present = [...parent.childNodes];
  wanted.forEach((next, index) => {
    const old = present[index];
    if (!old) {
      parent.append(next);
    } else if (old instanceof Text && next instanceof Text) {
      if (old.data !== next.data) old.data = next.data;
    } else if (old instanceof Element && next instanceof Element && old.tagName === next.tagName
        && old.getAttribute('data-key') === next.getAttribute('data-key')) {
      adopt(old, next);
    } else {
      old.replaceWith(next);
    }
  });
  for (const old of present.slice(wanted.length)) old.remove();
}

/** @param {Element} old @param {Element} next */
function adopt(old, next) {
  for (const name of old.getAttributeNames()) if (!next.hasAttribute(name) && name !== 'aria-busy') old.removeAttribute(name);
  for (const {name, value} of next.attributes) if (old.getAttribute(name) !== value) fill(old, {[name]: value}, []);
  for (const name of handlers.get(old) || []) Reflect.set(old, name, null);
  handlers.set(old, handlers.get(next) || []);
  for (const name of handlers.get(next) || []) Reflect.set(old, name, Reflect.get(next, name));
  patch(old, [...next.childNodes]);
}
