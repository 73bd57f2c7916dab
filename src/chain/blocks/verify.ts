/** Checks a chain and the states that it seals, and names the blocks that are damaged. */
import { toDpsError } from '../../base/index.js'
import type { PageName } from '../tree/page.js'
import type { PageSource } from '../tree/pages.js'
import { checkTree } from '../tree/read.js'
import { type Block, linkProblem, parseBlock, signatureProblem } from './block.js'
import { parseNote } from './note.js'

export interface ChainFault {
  readonly height: number
  /** What is wrong with the block at this height, for people. */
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
  /** The number of blocks whose state was checked too. */
  readonly states: number
  /** The id of a missing key without which the states could not be checked. */
  readonly unknownKey?: string | undefined
}

/**
 * Checks blocks from the first one on. Yields each fault. Yields undefined after each intact page, so that
 * the caller can let other work run.
 *
 * @param notes undefined for a missing block
 * @param stateOf returns the state that belongs to a block, if it is stored
 * @param heights of the notes, ascending, if they are only a part of the chain. Links across gaps are not checked
 */
export function* checkChain(
  notes: Iterable<string | undefined>,
  stateOf: (block: Block) => StoredState | undefined,
  heights?: readonly number[],
): Generator<ChainFault | undefined, ChainSummary, undefined> {
  const chain = new ChainCheck()
  const checked = new Set<PageName>()
  const damaged = new Set<number>()
  let blocks = 0
  let states = 0
  for (const note of notes) {
    const height = heights?.[blocks] ?? blocks + 1
    blocks++
    for (const what of blockProblems()) {
      if (what !== undefined) damaged.add(height)
      yield what === undefined ? undefined : { height, what }
    }

    function* blockProblems() {
      yield chain.next(note, height)
      const { block } = chain
      const state = block && stateOf(block)
      if (block === undefined || state === undefined) return
      states++
      if (state.root === block.root) yield* checkTree(state.pages, block.root, checked)
      else yield `the state that was computed here has another root: ${state.root}`
    }
  }
  return { blocks, damaged: damaged.size, states }
}

/** Checks the blocks of a chain one after the other, without their states. */
export class ChainCheck {
  #height = 0
  #block: Block | undefined

  /** The latest block, unless it is damaged. */
  get block(): Block | undefined {
    return this.#block
  }

  /**
   * Checks the form of the next block, its signatures, and its link to the block before. After a damaged
   * block the link isn't known, so only the damaged one is reported.
   *
   * @param note undefined if the block is missing
   * @param height of the block, if some are left out before it
   * @returns what is wrong with the block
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
