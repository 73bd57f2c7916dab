/** Determines what a CID refers to. */
import type { CID } from 'multiformats/cid'
import type { AbortOptions } from '../base/index.js'
import { kindOf, openRoot } from '../content/index.js'
import type { EntryKind } from '../ingest/index.js'
import type { Fetcher } from './fetch.js'
import type { ContentSession } from './network.js'

/**
 * Returns the kind and size of the file or folder that a CID refers to. Its manifest is loaded and
 * stored in the process.
 */
export async function describe(
  cid: CID,
  fetcher: Fetcher,
  session: ContentSession,
  options: AbortOptions = {},
): Promise<{ kind: EntryKind; sizeBytes: number }> {
  if (kindOf(cid) === 'manifest') return openRoot(cid, fetcher.reader(session), options)
  const bytes = await fetcher.loadBlock(cid, session, undefined, { ...options, ahead: true })
  return { kind: 'file', sizeBytes: bytes.length }
}
