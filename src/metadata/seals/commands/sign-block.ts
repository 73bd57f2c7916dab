/**
 * `signBlock`: a voter submits the root that it computed for the sealed state, and its signature of
 * the block with that root.
 */

import { DpsError } from '../../../base/index.js'
import { formatNote, isSignedBy } from '../../../signed-history/index.js'
import * as wire from '../../../wire/state/messages.js'
import { defineCommand, keyOf, PREFIX } from '../../state-machine/index.js'
import { RETAINED, RETAINED_KEY, retainedBlocks, retentionOf } from '../retention.js'
import { agreedRoot, blockText, readSeal, SEAL_KEY, SEALS } from '../seal.js'

/**
 * The command that records a voter's signature. The block is created as soon as a majority of the
 * voters have signed the same root.
 */
export const signBlock = defineCommand({
  type: 'signBlock',
  tag: 121,
  request: wire.SignBlock,
  result: wire.SignBlockResult,
  audit: null,
  apply: ({ view }, { index, signer, root, signature }) => {
    const seal = readSeal(view)
    if (seal?.block.index !== index) {
      throw new DpsError('ABORTED', `the seal at ${index} was replaced by a later one`)
    }
    if (!seal.block.voters.includes(signer)) {
      throw new DpsError('PERMISSION_DENIED', `${signer} was not a voter when the state was sealed`)
    }
    if (!isSignedBy(blockText(seal, root), { signer, signature })) {
      throw new DpsError('INVALID_ARGUMENT', `the signature of ${signer} is invalid`)
    }
    const isFirst = seal.signatures.every((other) => other.signer !== signer)
    const signatures = isFirst ? [...seal.signatures, { signer, root, signature }] : seal.signatures
    const signed = { ...seal, signatures }
    view.putRecord(SEAL_KEY, signed, SEALS)
    const agreed = agreedRoot(signed)
    if (agreed === undefined) return { isBlock: false }
    const { height, timeMs } = seal.block
    if (agreedRoot(seal) === undefined) {
      const { ranMs } = retentionOf(view)
      const retained = [...retainedBlocks(view), { height, index, timeMs, ranMs }]
      view.putRecord(RETAINED_KEY, retained, RETAINED)
    }
    // Signatures that arrive after the majority are added to the block too.
    const note = formatNote({
      text: blockText(signed, agreed),
      signatures: signatures.filter((each) => each.root === agreed),
    })
    view.put(keyOf(PREFIX.blocks, height), new TextEncoder().encode(note))
    return { isBlock: true }
  },
})
