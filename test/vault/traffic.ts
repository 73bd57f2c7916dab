/** Counts what this process asks of vaults in folders. */
import { setTimeout as sleep } from 'node:timers/promises'
import { onTestFinished, vi } from 'vitest'
import { FolderStore } from '../../src/vault/stores/folder-store.js'

export class Traffic {
  /** Of packs. */
  reads: { name: string; bytes: number }[] = []
  /** The number of packs that listings have returned. */
  listedPacks = 0
  /** Runs before each read of a pack, and may throw in place of the store. */
  beforeRead: (bytes: number) => void = () => {}
  /** Each read of a pack waits this long, as it would on a line. */
  delayMs = 0
  /** The highest number of reads that have waited at the same time. */
  mostAtOnce = 0
  #waiting = 0

  constructor() {
    const { read, list } = FolderStore.prototype
    const traffic = this
    const spies = [
      vi.spyOn(FolderStore.prototype, 'read').mockImplementation(async function (
        this: FolderStore,
        ...call
      ) {
        const [{ name }, start, end] = call
        if (name.startsWith('packs/')) {
          traffic.beforeRead(end - start)
          traffic.reads.push({ name, bytes: end - start })
          if (traffic.delayMs > 0) await traffic.#delay()
        }
        return read.apply(this, call)
      }),
      vi.spyOn(FolderStore.prototype, 'list').mockImplementation(async function (
        this: FolderStore,
        ...call
      ) {
        const listed = await list.apply(this, call)
        if (call[0].startsWith('packs/')) traffic.listedPacks += listed.length
        return listed
      }),
    ]
    onTestFinished(() => {
      for (const spy of spies) spy.mockRestore()
    })
  }

  get readBytes(): number {
    return this.reads.reduce((sum, { bytes }) => sum + bytes, 0)
  }

  reset(): void {
    this.reads = []
    this.listedPacks = 0
    this.mostAtOnce = 0
  }

  async #delay(): Promise<void> {
    this.mostAtOnce = Math.max(this.mostAtOnce, ++this.#waiting)
    await sleep(this.delayMs)
    this.#waiting--
  }
}
