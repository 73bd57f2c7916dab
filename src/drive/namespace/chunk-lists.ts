/** Bounds the memory for the lists of chunks that uploads keep. A few bytes of a request can name very many chunks. */
import { DpsError, FairLimit, memoryBudget, type Party } from '../../base/index.js'

/** About what all lists of a resumed upload need for one chunk. */
const BYTES_PER_CHUNK = 512
/** Chunks are counted in such steps. The first one is part of the memory that every upload has. */
const STEP = 1024

/** Says that the lists of a call have at least so many chunks. @throws TooManyChunks */
export type CountChunks = (chunks: number) => void

export class ChunkLists {
  readonly #limit = new FairLimit(memoryBudget() / 2 / BYTES_PER_CHUNK)

  /** Counts the chunks of `work` until it ends. @param party undefined for the owner of the node, who has no limit */
  async run<T>(party: Party | undefined, work: (count: CountChunks) => Promise<T>): Promise<T> {
    if (party === undefined) return await work(() => {})
    const limit = this.#limit
    // Anything fits for a party that has nothing, so the first step is counted without asking.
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

/** Unlike a full disk, this may pass when other uploads end. */
export class TooManyChunks extends DpsError {
  constructor() {
    super('RESOURCE_EXHAUSTED', 'the node has too little memory for such a large file', {
      hint: 'try again when other uploads have ended, or ask an admin to raise the setting node.memory',
    })
  }
}
