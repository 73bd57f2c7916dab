/**
 * Divides the sentence about the health of the files into the most important part and the rest:
 * "Any 1 node may fail (2 again in about 12 min)" → "Any 1 node may fail." and "2 again in about 12 min."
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

/** An address or a host name at the beginning stays as it is. */
export function capitalised(text: string): string {
  if (/^[\w-]+(\.\w|:\S)/.test(text)) return text
  return text.slice(0, 1).toUpperCase() + text.slice(1)
}
