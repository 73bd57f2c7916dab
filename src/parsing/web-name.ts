/** Parses the DNS name at which browsers reach a drive. */
import { domainToASCII } from 'node:url'

/** At least two labels, of which the last begins with a letter, so that it is not an IP address. */
const DNS_NAME = /^(?:[a-z\d](?:[a-z\d-]{0,61}[a-z\d])?\.)+[a-z][a-z\d-]{0,61}[a-z\d]$/
const LENGTH_MAX = 253

/**
 * Returns a DNS name as browsers send it: in lower case and Punycode, without a final dot. It also
 * accepts the name's `https://` URL. Returns undefined for anything else, such as a name with a port.
 */
export function parseWebName(text: string): string | undefined {
  const host = /^(?:https:\/\/)?([^\s/\\?#@:%]+?)\.?\/?$/i.exec(text)?.[1] ?? ''
  const name = domainToASCII(host)
  return name.length <= LENGTH_MAX && DNS_NAME.test(name) ? name : undefined
}
