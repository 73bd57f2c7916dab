/** Computes how much space deleting entries would free on this node, without changing anything. */
import { type AbortOptions, toDpsError } from '../../base/index.js'
import { cidOfBytes } from '../../content/index.js'
import {
  type ContentRecord,
  contentOf,
  type DirectoryId,
  extentOf,
  type FileId,
  listEntries,
  referencesOf,
  segmentsOf,
  type View,
} from '../../metadata/index.js'
import type { References } from '../../store/index.js'

export interface ImaginedRemovalsInit {
  view: View
  references: Pick<References, 'simulateUnplace'>
  peerId: string
}

/**
 * Simulates a sequence of deletions. Shared data counts as freed only when its last reference is
 * removed.
 */
export class SimulatedRemovals {
  readonly #init: ImaginedRemovalsInit
  readonly #unplace: ReturnType<References['simulateUnplace']>
  /**
   * Number of references removed so far in the simulation, for each object that is still
   * referenced.
   */
  readonly #lost = new Map<string, number>()

  constructor(init: ImaginedRemovalsInit) {
    this.#init = init
    this.#unplace = init.references.simulateUnplace()
  }

  /**
   * Simulates deleting one more file or folder.
   * @returns the number of additional bytes that this would free
   */
  async remove(
    entry: { kind: string; fileId?: FileId; directoryId?: DirectoryId },
    options: AbortOptions = {},
  ): Promise<number> {
    options.signal?.throwIfAborted()
    if (entry.fileId !== undefined) return this.#release(entry.fileId)
    let bytes = 0
    const todo = entry.directoryId === undefined ? [] : [entry.directoryId]
    for (let id = todo.pop(); id !== undefined; id = todo.pop()) {
      try {
        for await (const page of listEntries(this.#init.view, id, {
          ...options,
          isRemoved: true,
        })) {
          for (const { fileId, directoryId } of page) {
            if (fileId !== undefined) bytes += await this.#release(fileId)
            if (directoryId !== undefined) todo.push(directoryId)
          }
        }
      } catch (error) {
        // NOT_FOUND means that the folder was dropped in the meantime.
        if (toDpsError(error).code !== 'NOT_FOUND') throw error
      }
    }
    return bytes
  }

  async #release(fileId: FileId): Promise<number> {
    const { view } = this.#init
    const content = contentOf(view, fileId)
    if (content === undefined) return 0
    const key = Buffer.from(fileId).toString('latin1')
    const lost = (this.#lost.get(key) ?? 0) + 1
    this.#lost.set(key, lost)
    if (lost < referencesOf(content)) return 0
    this.#lost.delete(key)
    if (content.extent !== undefined) {
      return (await this.#unplace(cidOfBytes(fileId))) + (await this.#releaseSlices(content))
    }
    let bytes = 0
    // A segment has one reference for each policy of its file.
    for (const segment of segmentsOf(view, fileId) ?? []) {
      for (const _ of content.policies) bytes += await this.#release(segment.fileId)
    }
    return bytes
  }

  async #releaseSlices({ extent, sizeBytes }: ContentRecord): Promise<number> {
    const { view, peerId } = this.#init
    const { coding, holders = [], contents } = extentOf(view, extent!) ?? {}
    if (coding === undefined) return 0
    let bytes = 0
    for (const { slice, state } of holders.filter((each) => each.peerId === peerId)) {
      if (state === 'pending') continue
      if (contents === 1) bytes += await this.#unplace(cidOfBytes(coding.slices[slice!]!))
      else bytes += Math.floor(sizeBytes / coding.needed)
    }
    return bytes
  }
}
