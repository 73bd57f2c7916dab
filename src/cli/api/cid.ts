/** In a file of its own, because only commands that are given a CID load it. */
import { formatCid, parseCid } from '../../content/index.js'

/** Returns the CID as this program prints it. Other forms of the same CID are accepted, too. */
export function canonical(text: string): string {
  return formatCid(parseCid(text))
}
