// @ts-check
// The addresses of pages. Keys travel in hexadecimal, because they need not be text, but an address spells out
// those that are.

/** @type {(text: string) => string} */
export const toHex = text => Array.from(new TextEncoder().encode(text), b => b.toString(16).padStart(2, '0')).join('');

/**
 * fromHex returns null for bytes that are not printable text.
 * @type {(hex: string) => ?string}
 */
export function fromHex(hex) {
  const decoded = new TextDecoder().decode(Uint8Array.from(hex.match(/../g) ?? [], pair => parseInt(pair, 16)));
  return toHex(decoded) === hex && !/\p{C}/u.test(decoded) ? decoded : null;
}

/** The parameters that hold a key in hexadecimal, each with the one that holds it as text. */
const asText = new Map([['key', 'name'], ['prefix', 'under'], ['from', 'start']]);

/** @type {(page: string, parameters: Record<string, string>) => string} */
export function address(page, parameters) {
  const query = Object.entries(parameters).filter(([, value]) => value).map(([name, value]) => {
    const text = asText.has(name) ? fromHex(value) : null;
    return `${text === null ? name : asText.get(name)}=${encodeURIComponent(text ?? value).replace(/%(2F|3A|40|2C)/g, decodeURIComponent)}`;
  });
  return `#${page}${query.length ? '?' : ''}${query.join('&')}`;
}

/**
 * parse is the inverse of address. It also accepts text keys in hexadecimal.
 * @type {(hash: string) => {page: string, parameters: URLSearchParams}}
 */
export function parse(hash) {
  const [page, ...query] = hash.slice(1).split('?'), parameters = new URLSearchParams(query.join('?'));
  for (const [name, textName] of asText) {
    const text = parameters.get(textName);
    if (text !== null) parameters.set(name, toHex(text));
  }
  return {page, parameters};
}
