// Reads a row of an answer. JSON.parse would round long numbers, lose columns of the same name, and sort those named by digits.

const tokens = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]/g;

/** @param {string} text a value in JSON @returns {Cell} */
function cell(text) {
  if (text === 'null') return {kind: 'null', text: 'NULL'};
  if (text[0] === '"') return {kind: 'text', text: JSON.parse(text)};
  return {kind: /^-?\d/.test(text) ? 'number' : 'other', text};
}

/** @param {string} line an object in JSON, or an array */
export function cells(line) {
  /** @type {string[]} */
  const names = [];
  /** @type {Cell[]} */
  const values = [];
  const isArray = line[0] === '[';
  let [depth, start] = [0, isArray ? 1 : 0];
  for (const {0: token, index = 0} of line.matchAll(tokens)) {
    if (depth === 1 && token === ':') {
      start = index + 1;
    } else if (depth === 1 && start === 0 && token[0] === '"') {
      names.push(JSON.parse(token));
    } else if (depth === 1 && start > 0 && ',}]'.includes(token) && index > start) {
      values.push(cell(line.slice(start, index).trim()));
      start = isArray ? index + 1 : 0;
    }
    if (token === '{' || token === '[') depth += 1;
    if (token === '}' || token === ']') depth -= 1;
  }
  return {names, values};
}
