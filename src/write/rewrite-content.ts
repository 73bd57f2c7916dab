/** Writes a content of the cluster anew, and swaps its former extent or segments for the new ones. */
import type { CID } from 'multiformats/cid'
import { DpsError } from '../base/index.js'
import { type ContentRecord, keepingPolicies, type View } from '../metadata/index.js'
import type { SharingOptions } from './file-writer.js'
import { copiesOfRewrite, mustBeWhole } from './rewrite-plan.js'
import { checkCopies, type WantedCopies } from './wanted-copies.js'
import type { Write } from './write.js'

/**
 * The copies that a rewrite of this content must make, by the policies that keep it.
 *
 * @param copiesNow the rewrite fails if it can't make as many
 */
export function copiesOfContent(
  view: View,
  cid: CID,
  content: ContentRecord,
  copiesNow: number,
): WantedCopies {
  const isWhole = mustBeWhole(view, cid.bytes, content)
  return { ...copiesOfRewrite(view, keepingPolicies(content), copiesNow), isWhole }
}

/**
 * Stores a content anew, and makes the cluster use the new extents. Its CID stays the same.
 *
 * @param write begun with {@link copiesOfContent}
 * @throws ABORTED if the content is gone or has other policies now; UNAVAILABLE with too few copies; the errors of
 * reading and writing it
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
    policies: keepingPolicies(content),
    written,
  })
  if (!isChanged) throw new DpsError('ABORTED', 'the file has changed meanwhile')
}
