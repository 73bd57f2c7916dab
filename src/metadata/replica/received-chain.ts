/** Verifies the chain in a received state against the blocks that this node already has. */
import { DpsError, yieldEvery } from '../../base/index.js'
import {
  type Block,
  linkProblem,
  parseBlock,
  parseNote,
  signatureProblem,
} from '../../chain/index.js'
import {
  bytesOfKey,
  checkedValue,
  type Getter,
  type StateGeneration,
  StateValue,
} from '../machine/index.js'
import { lastHeight, noteAt } from '../seals/index.js'

/**
 * Number of blocks to verify before yielding to the event loop. Verifying their signatures takes a
 * few milliseconds.
 */
const TURN_BLOCKS = 8

/**
 * Checks that a state received from another member doesn't rewrite history. A member receives the
 * whole state if it has been offline for too long. That state must contain all of this node's
 * blocks, and its later blocks must extend them. A node without blocks accepts any history; use
 * `history verify` to check it.
 *
 * @throws FAILED_PRECONDITION if the received state has a different history
 */
export async function checkReceivedChain(own: Getter, received: StateGeneration): Promise<void> {
  const state: Getter = {
    get: (key) => {
      const bytes = bytesOfKey(key)
      const sealed = received.get(bytes)
      return sealed && StateValue.ofBytes(checkedValue(bytes, sealed))
    },
  }
  const known = lastHeight(own)
  if (known === 0) return
  const turn = yieldEvery(TURN_BLOCKS)
  let previous: Block | undefined
  for (let height = 1; height <= Math.max(known, lastHeight(state)); height++) {
    const note = noteAt(state, height)
    const problem = () => {
      if (note === undefined) return 'it is missing'
      const { text, signatures } = parseNote(note)
      const isKnown = height <= known
      if (isKnown && parseNote(noteAt(own, height) ?? '').text !== text) {
        return 'this node has a different block at this height'
      }
      const block = parseBlock(text)
      const found = isKnown
        ? undefined
        : (linkProblem(block, previous) ?? signatureProblem(block, signatures))
      previous = block
      return found
    }
    const what = problem()
    if (what !== undefined) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `another member sent a state with an altered history: block ${height}: ${what}`,
      )
    }
    await turn()
  }
}
