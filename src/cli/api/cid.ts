/**
 * Normalizes CIDs. This is a separate file so that only commands that take a CID pay for loading
 * the parser.
 */
import { formatCid, parseCid } from '../../content/index.js'

/**
 * Parses a CID in any supported notation and returns it in the canonical form that this program
 * prints.
 */
export function canonical(text: string): string {
  return formatCid(parseCid(text))
}
