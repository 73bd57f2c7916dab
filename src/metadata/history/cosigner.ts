/**
 * Signs the blocks of other clusters. This node remembers the last block that it saw of each chain, and signs only
 * blocks that continue it. Otherwise a majority of the voters could replace the whole past unnoticed.
 */
import { type AbortOptions, type Clock, DpsError, SerialQueue } from '../../base/index.js'
import {
  type BlockHash,
  blockHash,
  cosignedBytes,
  ExportedHistory,
  formatCosignature,
  parseNote,
} from '../../chain/index.js'
import type { BlockSigner } from '../replica/index.js'
import { checkExported } from './export.js'

export interface CosignerComponents {
  signer: BlockSigner
  clock: Pick<Clock, 'now'>
  /** The last block of each chain, by the hash of its first block. */
  table: {
    get(key: string): Promise<Uint8Array | undefined>
    put(key: string, value: Uint8Array): Promise<void>
  }
}

export interface CosignedBlock {
  height: number
  hash: BlockHash
  /** The block with the signatures of the voters and of this node. */
  note: string
  /** The height of the last block that this node saw before; 0 if it is the first time. */
  seenHeight: number
}

export class Cosigner {
  readonly #components: CosignerComponents
  /** One after the other: otherwise two different pasts could both follow the same block. */
  readonly #signing = new SerialQueue()

  constructor(components: CosignerComponents) {
    this.#components = components
  }

  /**
   * Signs the last block of an exported history.
   *
   * @throws DATA_LOSS if the file is damaged, FAILED_PRECONDITION if the chain no longer contains the block that
   * this node saw last
   */
  async cosign(path: string, options: AbortOptions = {}): Promise<CosignedBlock> {
    const exported = await ExportedHistory.open(path)
    try {
      await checkExported(exported, options)
      if (exported.notes.length === 0) {
        throw new DpsError('FAILED_PRECONDITION', 'the history has no blocks yet', {
          hint: 'make one, then export the history again: dps-node history seal',
        })
      }
      return await this.#signing.run(() => this.#sign(exported))
    } finally {
      exported.close()
    }
  }

  async #sign({ notes }: ExportedHistory): Promise<CosignedBlock> {
    const { signer, clock, table } = this.#components
    const hashAt = (at: number) => blockHash(parseNote(notes[at - 1]!).text)
    const chain = hashAt(1)
    const stored = await table.get(chain)
    const seen = stored && JSON.parse(Buffer.from(stored).toString())
    if (seen !== undefined && (seen.height > notes.length || hashAt(seen.height) !== seen.hash)) {
      throw new DpsError(
        'FAILED_PRECONDITION',
        `the past was changed: block ${seen.height} with the hash ${seen.hash} is missing`,
      )
    }
    const height = notes.length
    const hash = hashAt(height)
    const timeSeconds = Math.floor(clock.now() / 1000)
    const { text } = parseNote(notes.at(-1)!)
    const signature = await signer.sign(cosignedBytes(text, timeSeconds))
    await table.put(chain, Buffer.from(JSON.stringify({ height, hash })))
    const line = formatCosignature({ signer: signer.peerId, timeSeconds, signature })
    return { height, hash, note: notes.at(-1)! + line, seenHeight: seen?.height ?? 0 }
  }
}
