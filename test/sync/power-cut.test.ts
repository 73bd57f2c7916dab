/**
 * A simulated disk loses its power right after each save of a pass. The drive must keep what it has
 * acknowledged.
 */
import { expect, test } from 'vitest'
import { type RecordStore, SyncEngine } from '../../src/sync/engine/index.js'
import { MemoryCluster, remoteOf } from '../sim/sync/cluster.js'
import { MemoryDisk } from '../sim/sync/disk.js'
import { PLAIN } from '../sim/sync/settings.js'

const POWER_CUT = new Error('the power is off')
const LARGE = 'large'.repeat(200_000)

class Laptop {
  readonly cluster = new MemoryCluster()
  readonly disk: MemoryDisk
  /** Called once, while the next file is being read. */
  onRead: (() => void) | undefined
  readonly #records = new Map<string, string>()
  #nowMs = Date.UTC(2027, 0, 1)
  #ids = 0

  constructor() {
    const world = { now: () => this.#nowMs, pause: () => undefined }
    const disk = new MemoryDisk(world, { foldsCase: false, isFat: false })
    disk.mkdir('.dps-sync', 0o700)
    disk.create('.dps-sync/marker', disk.newNode('file', 'laptop', 0o644))
    const open = disk.open.bind(disk)
    disk.open = (path) => {
      const file = open(path)
      if (path.startsWith('.')) return file
      const read: typeof file.read = (offset, length) => {
        this.onRead?.()
        this.onRead = undefined
        return file.read(offset, length)
      }
      return { ...file, read }
    }
    this.disk = disk
  }

  /**
   * Starts a process, and syncs. @returns false if the power has failed, which it does after so
   * many saves
   */
  async sync(saves = Infinity): Promise<boolean> {
    const records = this.#records
    const store: RecordStore = {
      get: async (key) => records.get(key),
      records: async function* () {
        yield [...records]
      },
      write: async (changes) => {
        if (saves <= 0) throw POWER_CUT
        for (const [key, value] of changes) {
          if (value === undefined) records.delete(key)
          else records.set(key, value)
        }
        if (--saves === 0) throw POWER_CUT
      },
      clear: async () => records.clear(),
    }
    const now = () => this.#nowMs
    const nothing = () => undefined
    const engine = new SyncEngine(
      {
        disk: this.disk,
        remote: remoteOf(this.cluster, nothing, nothing),
        trash: { addReceipt: nothing, freeUpSpace: async () => {} },
        clock: { now, monotonicMs: now },
        newId: () => `id ${++this.#ids}`,
      },
      { ...PLAIN, pairId: 'laptop', device: 'laptop', asks: true },
    )
    try {
      for (let isSettling = true; isSettling; ) {
        this.#nowMs += 3_000
        const report = await engine.pass(store)
        expect(report).toMatchObject({ halt: undefined, problems: [] })
        isSettling = report.isSettling
      }
      return true
    } catch (error) {
      if (error !== POWER_CUT) throw error
      return false
    }
  }
}

const CHANGES: Record<string, (laptop: Laptop) => void> = {
  'an append': ({ disk }) => disk.overwrite('old', 'old text, and more'),
  'an overwrite in place': ({ disk }) => disk.overwrite('old', 'new text'),
  'a new file': ({ disk }) => disk.createFile('new', 'new text'),
  'a new large file': ({ disk }) => disk.createFile('new', LARGE),
  'a new folder': ({ disk }) => {
    disk.mkdir('folder', 0o755)
    disk.createFile('folder/new', 'new text')
  },
  'a file that grows while it is read': (laptop) => {
    laptop.disk.createFile('new', 'new')
    laptop.onRead = () => laptop.disk.overwrite('new', 'new text')
  },
  'a file that the drive already has': ({ disk, cluster }) => {
    cluster.change({ kind: 'file', path: 'new', data: Buffer.from('new text'), mode: 0o644 })
    disk.createFile('new', 'new text')
  },
  'a rewrite of the same bytes': ({ disk }) => disk.overwrite('old', 'old text'),
  'a move by copying and deleting': ({ disk }) => {
    disk.createFile('new', 'old text')
    disk.unlink('old')
  },
  'a save through a rename': ({ disk }) => {
    disk.createFile('new', 'new text')
    disk.rename('new', 'old')
  },
}

const TEARS: Record<string, (data: string) => string> = {
  shortened: (data) => data.slice(0, data.length / 2),
  zeroed: (data) => '\0'.repeat(data.length),
}

const filesOf = (side: MemoryCluster | MemoryDisk) =>
  Object.fromEntries(side.entries().map(([path, { data }]) => [path, data]))

test.for(Object.keys(CHANGES))(
  'a power cut after %s loses no data in the drive',
  async (change) => {
    for (const [name, tear] of Object.entries(TEARS)) {
      for (let saves = 1, isDone = false; !isDone; saves++) {
        const laptop = new Laptop()
        const { disk, cluster } = laptop
        disk.create('old', disk.newNode('file', 'old text', 0o644))
        await laptop.sync()
        CHANGES[change]!(laptop)
        isDone = await laptop.sync(saves)
        const [acknowledged, written] = [filesOf(cluster), filesOf(disk)]
        disk.losePower(tear)
        await laptop.sync()
        const what = `${name} after ${saves} saves`
        // A version that the user has replaced may go, but only for the complete new one.
        for (const [path, data] of Object.entries(acknowledged))
          expect([data, written[path]], what).toContain(filesOf(cluster)[path])
        expect(filesOf(disk), what).toEqual(filesOf(cluster))
        if (isDone) expect(filesOf(cluster), what).toEqual(written)
      }
    }
  },
)
