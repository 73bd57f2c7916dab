/**
 * Splits text at the first occurrence of a separator. The second element is undefined if the
 * separator doesn't occur.
 */
export function splitOnce(text: string, separator: string): [string, string | undefined] {
  const at = text.indexOf(separator)
  return at === -1 ? [text, undefined] : [text.slice(0, at), text.slice(at + separator.length)]
}
