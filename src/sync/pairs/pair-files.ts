/**
 * The folder `sync` of a data directory. Commands and the process that syncs talk through its files, so each works without
 * the other. docs/internals/formats.md describes them.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  FORMAT,
  type FormatStamp,
  isCorruptionError,
  MirroredFile,
  otherFormat,
  parseStamp,
  renamePathSync,
  writeFileDurably,
} from '../../base/index.js'
import type { SyncAnswer, SyncEngineInit } from '../engine/index.js'
import { NEW_STATUS, type SyncStatus } from './status.js'

const SETTINGS = /^([0-9a-f]{16})\.json(\.copy)?$/

/** The settings of a local folder and a folder of the cluster that are kept equal. */
export interface SyncPair extends Omit<SyncEngineInit, 'pairId' | 'device'> {
  /** 16 hexadecimal digits. */
  id: string
  /** The absolute path of the folder on this computer. */
  local: string
  /** The absolute path of the folder in the drive. */
  remote: string
  /** For each direction. 0: no limit. */
  limitBytesPerSecond: number
  isPaused: boolean
}

export class PairFiles {
  readonly folder: string

  constructor(dataDir: string) {
    this.folder = join(dataDir, 'sync')
  }

  /** The ids of all pairs, in no particular order. */
  ids(): string[] {
    const names = unlessMissing(() => readdirSync(this.folder)) ?? []
    const ids = new Set(names.flatMap((name) => SETTINGS.exec(name)?.[1] ?? []))
    return [...ids].filter((id) => !this.#isRemoved(id))
  }

  /**
   * Returns undefined if the pair was removed.
   *
   * @throws DATA_LOSS if its file is corrupt and has no intact copy, FAILED_PRECONDITION if it has another format
   */
  read(id: string): SyncPair | undefined {
    if (this.#isRemoved(id)) return undefined
    const file = this.#settings(id)
    const { value, isCorrupt } = file.readSync()
    const hint = () => `set it aside with: ${file.setAsideCommand()}; then add the folder again`
    if (isCorrupt) throw file.corruptError(hint())
    if (value === undefined) return undefined
    if (value.stamp.format !== FORMAT) throw otherFormat(file.path, value.stamp, hint())
    return value.pair
  }

  /** Repairs the settings of a pair that {@link read} has returned. See `MirroredContent.repair`. */
  async repair(id: string, options: { createsFiles: boolean }): Promise<string | undefined> {
    return await this.#settings(id).readSync().repair(options)
  }

  #settings(id: string): MirroredFile<{ stamp: FormatStamp; pair: SyncPair }> {
    return new MirroredFile(join(this.folder, `${id}.json`), (bytes) => {
      const stamp = parseStamp(bytes.toString())
      const { format, ...pair } = JSON.parse(bytes.toString())
      const hasFolders = typeof pair.local === 'string' && typeof pair.remote === 'string'
      return stamp && (hasFolders || format !== FORMAT)
        ? { stamp, pair: { ...pair, id } }
        : undefined
    })
  }

  /** `sync rm` of release 0.2.0 deletes the settings and the state folder, but leaves the copy. */
  #isRemoved(id: string): boolean {
    return !existsSync(this.#settings(id).path) && !existsSync(this.stateFolder(id))
  }

  /** Creates or replaces the settings of a pair, durably. */
  async write({ id, ...pair }: SyncPair): Promise<void> {
    mkdirSync(this.stateFolder(id), { recursive: true, mode: 0o700 })
    const text = JSON.stringify({ format: FORMAT, ...pair }, undefined, 2)
    await this.#settings(id).write(`${text}\n`)
  }

  /** Deletes the settings and the answer of a pair, so no further pass begins. Its state folder stays. */
  remove(id: string): void {
    this.#settings(id).remove()
    this.removeAnswer(id)
  }

  /** The path of the folder with the pair's database and status. */
  stateFolder(id: string): string {
    return join(this.folder, id)
  }

  /** The port on loopback at which the sync daemon answers with its id. The daemon may have ended. */
  readDaemon(): { id: string; port: number } | undefined {
    const { id, port = 0 } =
      readJson<{ id?: string; port?: number }>(join(this.folder, 'port')) ?? {}
    const isPort = Number.isInteger(port) && port > 0 && port < 2 ** 16
    return id !== undefined && isPort ? { id, port } : undefined
  }

  writeDaemon(daemon: { id: string; port: number }): void {
    writeFileSync(join(this.folder, 'port'), JSON.stringify(daemon))
  }

  /** The user's answer to a halt. Undefined if none is waiting. */
  readAnswer(id: string): SyncAnswer | undefined {
    return readJson(join(this.folder, `${id}.answer`))
  }

  writeAnswer(id: string, answer: SyncAnswer): Promise<void> {
    return writeFileDurably(join(this.folder, `${id}.answer`), JSON.stringify(answer))
  }

  removeAnswer(id: string): void {
    rmSync(join(this.folder, `${id}.answer`), { force: true })
  }

  /** A pair without a readable status counts as `syncing`. */
  readStatus(id: string): SyncStatus {
    return { ...NEW_STATUS, ...readJson<SyncStatus>(join(this.stateFolder(id), 'status.json')) }
  }

  /** Never throws. If the disk is full, the old status is deleted to make room, so an outdated one is never shown. */
  writeStatus(id: string, status: SyncStatus): void {
    const path = join(this.stateFolder(id), 'status.json')
    const aside = `${path}.${process.pid}`
    try {
      try {
        writeFileSync(aside, JSON.stringify(status))
        renamePathSync(aside, path)
      } catch {
        for (const each of [aside, path]) rmSync(each, { force: true })
        writeFileSync(path, JSON.stringify({ ...status, problems: [], conflicts: [] }))
      }
    } catch {
      // Without a file, nothing is said to be synced.
    }
  }
}

/** Returns undefined if the file is missing or corrupt. Such files are written again when they are needed. */
function readJson<T>(path: string): T | undefined {
  try {
    return JSON.parse(unlessMissing(() => readFileSync(path, 'utf8')) ?? '') ?? undefined
  } catch (error) {
    if (error instanceof SyntaxError || isCorruptionError(error)) return undefined
    throw error
  }
}

function unlessMissing<T>(read: () => T): T | undefined {
  try {
    return read()
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw error
  }
}
