/** A machine that runs the real engine on a disk in memory, and can crash at any call of the disk, database or cluster. */
import { DpsError } from '../../../src/base/index.js'
import {
  type PassReport,
  type RecordStore,
  type SyncAnswer,
  type SyncDisk,
  SyncEngine,
} from '../../../src/sync/engine/index.js'
import { type MemoryCluster, remoteOf } from './cluster.js'
import { type DiskKind, type DiskWorld, errno, MemoryDisk } from './disk.js'

export interface DeviceWorld extends DiskWorld {
  cluster: MemoryCluster
  newId(): string
  log?: ((text: string) => void) | undefined
  count(what: string): void
  fail(check: string, message: string): void
}

const DISK_CALLS = [
  'stat',
  'names',
  'readLink',
  'open',
  'write',
  'setAttributes',
  'mkdir',
  'symlink',
  'link',
  'rename',
  'unlink',
  'rmdir',
  'syncFolder',
  'freeBytes',
  'watch',
] as const

export class Device {
  readonly name: string
  readonly disk: MemoryDisk
  readonly records = new Map<string, string>()
  isOnline = true
  /** False: the watcher loses its events. */
  getsHints = true
  /** The process ends after this many further calls. */
  crash: { calls: number; isPowerCut: boolean } | undefined
  answer: SyncAnswer | undefined
  running: Promise<void> | undefined
  /** Of the last pass. Undefined if it has failed. */
  report: PassReport | undefined
  readonly #world: DeviceWorld
  #process!: { engine: SyncEngine; store: RecordStore; isAlive: boolean }

  constructor(world: DeviceWorld, name: string, kind: DiskKind) {
    this.#world = world
    this.name = name
    this.disk = new MemoryDisk(world, kind)
    this.disk.mkdir('.dps-sync', 0o700)
    this.disk.create('.dps-sync/marker', this.disk.newNode('file', name, 0o644))
    this.disk.commit()
    this.disk.onChange = (folder) => {
      const path = this.disk.watched.get(folder)
      if (path !== undefined && this.getsHints) this.#process.engine.hint(path)
    }
    this.#start()
  }

  restart(isPowerCut: boolean): void {
    this.#world.log?.(`${this.name} ${isPowerCut ? 'loses its power' : 'crashes'}`)
    this.#world.count(isPowerCut ? 'power cuts' : 'crashes')
    this.#process.isAlive = false
    this.crash = this.running = this.report = undefined
    if (isPowerCut) this.disk.losePower()
    this.disk.watched.clear()
    this.#start()
  }

  #start(): void {
    const world = this.#world
    const step = () => {
      if (process.isAlive && this.crash && this.crash.calls-- <= 0)
        this.restart(this.crash.isPowerCut)
      if (!process.isAlive) throw new Crash()
    }
    const wait = async () => {
      await world.pause()
      step()
    }
    const disk = { nameProblem: () => undefined } as unknown as Record<string, unknown>
    for (const name of DISK_CALLS) {
      const method = this.disk[name] as (...args: unknown[]) => unknown
      disk[name] = (a: unknown, b: unknown, c: unknown) => {
        step()
        return method.call(this.disk, a, b, c)
      }
    }
    const { records } = this
    const store: RecordStore = {
      get: async (key) => records.get(key),
      async *records() {
        yield [...records]
      },
      write: async (changes) => {
        const all = [...changes]
        await wait()
        if (this.disk.isFull) throw errno('ENOSPC')
        for (const [key, value] of all) {
          if (value === undefined) records.delete(key)
          else records.set(key, value)
        }
      },
      clear: async () => {
        step()
        records.clear()
      },
    }
    const remote = remoteOf(world.cluster, async () => {
      await wait()
      if (!this.isOnline)
        throw new DpsError('UNAVAILABLE', 'offline', { reason: 'NODE_UNREACHABLE' })
    })
    const engine = new SyncEngine(
      {
        disk: disk as unknown as SyncDisk,
        remote,
        clock: { now: world.now, monotonicMs: world.now },
        newId: world.newId,
      },
      {
        pairId: this.name,
        device: this.name,
        direction: 'two-way',
        keepsRemoved: false,
        asks: true,
        only: [],
        except: [],
      },
    )
    const process = { engine, store, isAlive: true }
    this.#process = process
  }

  /** Begins a pass. */
  sync(isFull: boolean): void {
    const world = this.#world
    const process = this.#process
    world.log?.(`${this.name} begins a pass`)
    const onStep = ({
      action,
      side,
      path,
      to,
    }: {
      action: string
      side: string
      path: string
      to?: string
    }) => {
      world.count(`${action} ${side}`)
      world.log?.(`    ${this.name}: ${action} ${side} ${path} ${to ?? ''}`)
    }
    const end = (report: PassReport | undefined, error?: unknown) => {
      if (!process.isAlive) return
      world.log?.(`${this.name} ends its pass: ${report ? JSON.stringify(report) : error}`)
      if (report === undefined && (error as { code?: string }).code === undefined)
        world.fail('asserts', String((error as Error).stack))
      this.running = undefined
      this.report = report
    }
    const running = process.engine
      .pass(process.store, { isFull, answer: this.answer, onStep })
      .then(end, (error) => end(undefined, error))
    if (process.isAlive) this.running = running
  }
}

/** Without a `code`, so that the engine doesn't take it for the failure of one file. */
class Crash extends Error {}
