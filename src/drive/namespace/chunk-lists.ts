/**
 * Limits the memory that uploads use for their chunk lists. The limit is needed because a request
 * of only a few bytes can refer to a very large number of chunks.
 */
import { DpsError, FairLimit, memoryBudget, type Party } from '../../base/index.js'

/** Approximate memory used per chunk, in bytes, summed over all chunk lists of a resumed upload. */
const BYTES_PER_CHUNK = 512
/**
 * Number of chunks that are charged to the memory budget at a time. The first increment is covered
 * by every upload's base memory allowance.
 */
const STEP = 1024

/**
 * Callback through which an upload reports that its chunk lists hold at least `chunks` chunks.
 *
 * @throws TooManyChunks if that exceeds the caller's share of the memory budget
 */
export type CountChunks = (chunks: number) => void

/** Shares a memory budget for chunk lists fairly among the parties that are uploading. */
export class ChunkLists {
  readonly #limit = new FairLimit(memoryBudget() / 2 / BYTES_PER_CHUNK)

  /**
   * Runs `work`, and charges the chunks that it reports to `party`'s share of the memory budget.
   * The charge is released when `work` finishes.
   *
   * @param party the party to charge, or undefined for the node's owner, who has no limit
   */
  async run<T>(party: Party | undefined, work: (count: CountChunks) => Promise<T>): Promise<T> {
    if (party === undefined) return await work(() => {})
    const limit = this.#limit
    // The limit always admits a party that holds nothing yet, so the first step is charged without
    // a check.
    let counted = STEP
    limit.add(party, counted)
    try {
      return await work((chunks) => {
        if (chunks <= counted) return
        const more = Math.ceil((chunks - counted) / STEP) * STEP
        if (!limit.fits(party, more)) throw new TooManyChunks()
        limit.add(party, more)
        counted += more
      })
    } finally {
      limit.add(party, -counted)
      counted = Infinity
    }
  }
}

/**
 * Thrown when an upload's chunk lists exceed its memory budget. Unlike a full disk, this condition
 * may clear when other uploads finish.
 */
export class TooManyChunks extends DpsError {
  constructor() {
    super('RESOURCE_EXHAUSTED', 'the node does not have enough memory for a file this large', {
      hint: 'try again when other uploads have finished, or ask an admin to increase the node.memory setting',
    })
  }
}
