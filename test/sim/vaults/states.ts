/**
 * The sealed states of all clusters of a run. The commands and trees are real, but a seal is signed
 * at once.
 */

import { blockAt, lastHeight, type SignedBlock } from '../../../src/metadata/index.js'
import { isSealed } from '../../../src/metadata/replica/index.js'
import { newSeal, readSeal } from '../../../src/metadata/seals/index.js'
import { cutRule, type PageName, TreeBuilder } from '../../../src/signed-history/index.js'
import type { Consensus } from '../files/consensus.js'
import { filesIn, type NamedFile } from './contents.js'

export interface SealedState {
  block: SignedBlock
  pages: Map<PageName, Uint8Array>
  files: NamedFile[]
}

const PAGE_BYTES = 300
const SIGNER = 'signer'

export class States {
  /** By the hash of the block. */
  readonly #states = new Map<string, SealedState>()

  seal(consensus: Consensus): SignedBlock {
    const { state } = consensus
    state.voters = [`${SIGNER}:1`]
    const { index } = consensus.commit(newSeal())
    const pages = new Map<PageName, Uint8Array>()
    const cut = cutRule(readSeal(state)!.secret, PAGE_BYTES)
    const builder = new TreeBuilder(cut, ({ name, bytes }) => pages.set(name, bytes))
    for (const key of state.keys('').filter(isSealed)) builder.add(state.rows.get(key)!)
    const signed = { root: builder.finish(), signer: SIGNER, signature: new Uint8Array(64) }
    consensus.commit({ type: 'signBlock', index, ...signed })
    const block = blockAt(state, lastHeight(state))!
    this.#states.set(block.hash, { block, pages, files: filesIn(state) })
    return block
  }

  of(blockHash: string): SealedState {
    return this.#states.get(blockHash)!
  }

  /** Whether the chain of `later` contains the block of `earlier`. */
  continues(later: SealedState, earlier: SealedState): boolean {
    if (later.block.height <= earlier.block.height) return later === earlier
    return this.continues(this.of(later.block.previous), earlier)
  }
}
