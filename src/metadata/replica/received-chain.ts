/** Compares the chain in a received state with the blocks that this node already has. */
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

/** Checking the signatures of this many blocks takes a few milliseconds. */
const TURN_BLOCKS = 8

/**
 * A member receives the whole state if it was away for too long. Nobody may use this to change the past: the
 * state must contain all blocks of this node, and the later ones must continue them. A node without blocks
 * accepts any past; `history verify` checks it.
 *
 * @throws FAILED_PRECONDITION if the state has another past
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
        return 'this node has another block at this height'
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
        `another member sent a state with a changed past: block ${height}: ${what}`,
      )
    }
    await turn()
  }
}
