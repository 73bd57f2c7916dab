/**
 * Splits the node's health summary into a headline and the remaining details, both formatted as
 * sentences. The headline ends at the first period, colon or comma, and a note in parentheses moves
 * to the end: "first: second (third)" becomes "First." and "Second. Third."
 */
export function sentenceParts(summary: string): [main: string, rest: string] {
  const note = / \(([^)]*)\)/.exec(summary)
  const text = note ? summary.replace(note[0], '') : summary
  const [, main = text, more = ''] = /^(.*?)(?:[.:,] (.*))?$/.exec(text) ?? []
  const rest = [more, note?.[1] ?? ''].filter(Boolean).map(sentenceOf)
  return [sentenceOf(main), rest.join(' ')]
}

function sentenceOf(text: string): string {
  return `${capitalised(text)}.`
}

/** Capitalizes the first letter of a text, unless the text starts with a URL or a host name. */
export function capitalised(text: string): string {
  if (/^[\w-]+(\.\w|:\S)/.test(text)) return text
  return text.slice(0, 1).toUpperCase() + text.slice(1)
}
