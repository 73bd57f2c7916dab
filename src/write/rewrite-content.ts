/** Rewrites a stored file, and replaces its old extent or segments with the new ones. */
import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import { type ContentRecord, storagePolicies, type View } from '../metadata/index.js'
import type { SharingOptions } from './file-writer.js'
import { copiesOfRewrite, mustBeWhole } from './rewrite-plan.js'
import { checkCopies, type WantedCopies } from './wanted-copies.js'
import type { Write } from './write.js'

/**
 * Returns the redundancy that a rewrite of this file must achieve, based on the policies that refer
 * to it.
 *
 * @param copiesNow the current number of copies. The rewrite fails if it can't match that number,
 *   up to what the policies require
 */
export function copiesOfContent(
  view: View,
  cid: CID,
  content: ContentRecord,
  copiesNow: number,
): WantedCopies {
  const isWhole = mustBeWhole(view, cid.bytes, content)
  return { ...copiesOfRewrite(view, storagePolicies(content), copiesNow), isWhole }
}

/**
 * Stores a file's data again and switches the cluster over to the new extents. The file's CID does
 * not change.
 *
 * @param write a write that was started with the result of {@link copiesOfContent}
 * @throws ABORTED if the file is gone or its policies have changed
 * @throws UNAVAILABLE if too few copies could be made
 * @throws any error from reading or writing the data
 */
export async function rewriteContent(
  write: Write,
  cid: CID,
  content: ContentRecord,
  sharing: SharingOptions = {},
): Promise<void> {
  const file = await write.addStored(cid, content.sizeBytes, sharing)
  const { written, copies, problem } = (await file.end())!
  checkCopies(copies, write.wanted, problem)
  const { isChanged } = await write.execute({
    type: 'rewriteContent',
    transactionId: write.id,
    fileId: cid.bytes,
    policies: storagePolicies(content),
    written,
  })
  if (!isChanged) throw new DpsError('ABORTED', 'the file changed while it was being rewritten')
}
