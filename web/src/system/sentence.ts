/**
 * Splits the node's health summary into a headline and the remaining details, both formatted as
 * sentences. The headline ends at the first period, colon or comma: "first: second" becomes
 * "First." and "Second."
 */
export function sentenceParts(summary: string): [main: string, rest: string] {
  const [, main = summary, rest = ''] = /^(.*?)(?:[.:,] (.*))?$/.exec(summary) ?? []
  // The headline is not capitalized, because it may start with the name of a machine.
  return [`${main}.`, rest && `${capitalised(rest)}.`]
}

/** Capitalizes the first letter of a text, unless the text starts with a URL or a host name. */
export function capitalised(text: string): string {
  if (/^[\w-]+(\.\w|:\S)/.test(text)) return text
  return text.slice(0, 1).toUpperCase() + text.slice(1)
}
