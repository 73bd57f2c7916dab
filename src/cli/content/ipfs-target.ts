/** Recognises the CIDs of files that other programs offer on IPFS. In a file of its own, because `get` loads it for each CID. */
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
 * Parses the argument of `get` and `cat`. Returns undefined if the argument names no file of IPFS. Files of one chunk have the same CID here and there, so
 * for them `from` decides.
 */
export function parseIpfsTarget(given: string, { from }: Options): IpfsTarget | undefined {
  const [root = '', ...names] = given.replace(/^(\/ipfs\/|ipfs:\/\/)/, '').split('/')
  const cid = parse(root)
  const isIpfs = cid?.code === CODEC_DAG_PB || (cid?.code === CODEC_RAW && from !== undefined)
  if (cid !== undefined && isIpfs) return { cid, names: names.filter((name) => name !== '') }
  if (from === undefined) return undefined
  throw usageError(`${shown(given)} is not the CID of an IPFS file, which --from needs`)
}

function parse(text: string): CID | undefined {
  try {
    return CID.parse(text)
  } catch {
    return undefined
  }
}
