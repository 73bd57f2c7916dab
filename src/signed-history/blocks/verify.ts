/**
 * Verifies a chain of blocks and the states that they seal, and reports which blocks are corrupt.
 */
import { toDpsError } from '../../base/index.js'
import type { PageName } from '../tree/page.js'
import type { PageSource } from '../tree/pages.js'
import { checkTree } from '../tree/read.js'
import { type Block, linkProblem, parseBlock, signatureProblem } from './block.js'
import { parseNote } from './note.js'

export interface ChainFault {
  readonly height: number
  /** Human-readable description of what is wrong with the block. */
  readonly what: string
}

export interface StoredState {
  readonly pages: PageSource
  readonly root: PageName
}

export interface ChainSummary {
  readonly blocks: number
  /** The number of blocks with at least one fault. */
  readonly damaged: number
  /** The number of blocks whose state was also verified. */
  readonly states: number
  /** Id of an unavailable encryption key that prevented the states from being verified. */
  readonly unknownKey?: string | undefined
}

/**
 * Verifies a chain of blocks, oldest first, and yields each fault. It also yields undefined after
 * each intact page, so that the caller can let other work run.
 *
 * @param notes the blocks as signed notes, with undefined in place of a missing block
 * @param stateOf returns the state that belongs to a block, if it is stored
 * @param heights the heights of `notes` in ascending order, if they are only part of the chain.
 *   Links across gaps are not verified
 */
export function* checkChain(
  notes: Iterable<string | undefined>,
  stateOf: (block: Block) => StoredState | undefined,
  heights?: readonly number[],
): Generator<ChainFault | undefined, ChainSummary, undefined> {
  const chain = new ChainCheck()
  const checked = new Set<PageName>()
  const corrupt = new Set<number>()
  let blocks = 0
  let states = 0
  for (const note of notes) {
    const height = heights?.[blocks] ?? blocks + 1
    blocks++
    for (const what of blockProblems()) {
      if (what !== undefined) corrupt.add(height)
      yield what === undefined ? undefined : { height, what }
    }

    function* blockProblems() {
      yield chain.next(note, height)
      const { block } = chain
      const state = block && stateOf(block)
      if (block === undefined || state === undefined) return
      states++
      if (state.root === block.root) yield* checkTree(state.pages, block.root, checked)
      else yield `the locally computed state has a different root: ${state.root}`
    }
  }
  return { blocks, damaged: corrupt.size, states }
}

/** Verifies the blocks of a chain one at a time, without verifying their states. */
export class ChainCheck {
  #height = 0
  #block: Block | undefined

  /** The most recently checked block, or undefined if it was missing or corrupt. */
  get block(): Block | undefined {
    return this.#block
  }

  /**
   * Verifies the format and signatures of the next block, and its link to the previous block. If
   * the previous block was corrupt, the link can't be verified and is skipped, so that only the
   * corrupt block is reported.
   *
   * @param note the block as a signed note, or undefined if it is missing
   * @param height the height of the block. Only needed if earlier blocks were skipped
   * @returns a description of the problem, or undefined if the block is valid
   */
  next(note: string | undefined, height = this.#height + 1): string | undefined {
    const previous = height === this.#height + 1 ? this.#block : undefined
    this.#block = undefined
    this.#height = height
    if (note === undefined) return 'it is missing'
    try {
      const { text, signatures } = parseNote(note)
      const block = parseBlock(text)
      const isLinkKnown = previous !== undefined || this.#height === 1
      const problem =
        signatureProblem(block, signatures) ??
        (isLinkKnown ? linkProblem(block, previous) : heightProblem(block, this.#height))
      if (problem === undefined) this.#block = block
      return problem
    } catch (error) {
      return toDpsError(error).message
    }
  }
}

function heightProblem({ height }: Block, expected: number): string | undefined {
  return height === expected ? undefined : `its height is not ${expected}`
}
