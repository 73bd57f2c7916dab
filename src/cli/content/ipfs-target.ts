/**
 * Recognizes the CIDs of files that other programs serve on IPFS. This is a small, separate file
 * because `get` loads it for every CID.
 */
import { CID } from 'multiformats/cid'
import type { Options } from '../api/context.js'
import { usageError } from '../output/errors.js'
import { shown } from '../output/format.js'

const CODEC_RAW = 0x55
const CODEC_DAG_PB = 0x70

export interface IpfsTarget {
  cid: CID
  names: string[]
}

/**
 * Parses the argument of `get` or `cat` as an IPFS target, or returns undefined if it isn't one. A
 * single-chunk file has the same CID in dps-node and IPFS, so it counts as an IPFS file only if
 * `--from` is given.
 */
export function parseIpfsTarget(given: string, { from }: Options): IpfsTarget | undefined {
  const [root = '', ...names] = given.replace(/^(\/ipfs\/|ipfs:\/\/)/, '').split('/')
  const cid = parse(root)
  const isIpfs = cid?.code === CODEC_DAG_PB || (cid?.code === CODEC_RAW && from !== undefined)
  if (cid !== undefined && isIpfs) return { cid, names: names.filter((name) => name !== '') }
  if (from === undefined) return undefined
  throw usageError(`--from requires the CID of an IPFS file, but got ${shown(given)}`)
}

function parse(text: string): CID | undefined {
  try {
    return CID.parse(text)
  } catch {
    return undefined
  }
}
