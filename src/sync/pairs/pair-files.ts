/**
 * Manages the `sync` folder of a data directory. Commands and the sync process communicate through
 * its files, so each works without the other. See docs/internals/formats.md.
 */
import { existsSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import {
  FORMAT,
  type FormatStamp,
  isCorruptionError,
  MirroredFile,
  parseStamp,
  renamePathSync,
  unsupportedFormatError,
  writeFileDurably,
} from '../../base/index.js'
import type { SyncAnswer, SyncEngineInit } from '../engine/index.js'
import { NEW_STATUS, type SyncStatus } from './status.js'

const SETTINGS = /^([0-9a-f]{16})\.json(\.copy)?$/

/** Settings of a sync pair: a local folder and a folder of the cluster that are kept identical. */
export interface SyncPair extends Omit<SyncEngineInit, 'pairId' | 'device'> {
  /** Id of the pair, as 16 hexadecimal digits. */
  id: string
  /** The absolute path of the folder on this computer. */
  local: string
  /** The absolute path of the folder in the drive. */
  remote: string
  /** Bandwidth limit in each direction, or 0 for no limit. */
  limitBytesPerSecond: number
  isPaused: boolean
}

/** Reads and writes the settings, answers and status files of all pairs in a data directory. */
export class PairFiles {
  readonly folder: string

  constructor(dataDir: string) {
    this.folder = join(dataDir, 'sync')
  }

  /** Returns the ids of all pairs, in no particular order. */
  ids(): string[] {
    const names = unlessMissing(() => readdirSync(this.folder)) ?? []
    const ids = new Set(names.flatMap((name) => SETTINGS.exec(name)?.[1] ?? []))
    return [...ids].filter((id) => !this.#isRemoved(id))
  }

  /**
   * Reads a pair's settings. Returns undefined if the pair has been removed.
   *
   * @throws DATA_LOSS if the file is corrupt and has no intact copy
   * @throws FAILED_PRECONDITION if the file has an unsupported format
   */
  read(id: string): SyncPair | undefined {
    if (this.#isRemoved(id)) return undefined
    const file = this.#settings(id)
    const { value, isCorrupt } = file.readSync()
    const hint = () => `move it aside with: ${file.setAsideCommand()}; then add the folder again`
    if (isCorrupt) throw file.corruptError(hint())
    if (value === undefined) return undefined
    if (value.stamp.format !== FORMAT) throw unsupportedFormatError(file.path, value.stamp, hint())
    return value.pair
  }

  /**
   * Repairs the settings file of a pair that {@link read} has loaded successfully. See
   * `MirroredContent.repair`.
   */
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

  /**
   * Checks whether a pair has been removed. The mirror copy is ignored, because `sync rm` in
   * release 0.2.0 deletes the settings and the state folder but leaves the copy.
   */
  #isRemoved(id: string): boolean {
    return !existsSync(this.#settings(id).path) && !existsSync(this.stateFolder(id))
  }

  /** Durably creates or replaces a pair's settings. */
  async write({ id, ...pair }: SyncPair): Promise<void> {
    mkdirSync(this.stateFolder(id), { recursive: true, mode: 0o700 })
    const text = JSON.stringify({ format: FORMAT, ...pair }, undefined, 2)
    await this.#settings(id).write(`${text}\n`)
  }

  /**
   * Deletes a pair's settings and pending answer, so that no new pass starts. Its state folder is
   * kept.
   */
  remove(id: string): void {
    this.#settings(id).remove()
    this.removeAnswer(id)
  }

  /** Returns the path of the folder that holds the pair's database and status. */
  stateFolder(id: string): string {
    return join(this.folder, id)
  }

  /**
   * Returns the sync daemon's recorded id and loopback port, or undefined if there are none. A
   * running daemon responds on that port with its id, but it may have exited since.
   */
  readDaemon(): { id: string; port: number } | undefined {
    const { id, port = 0 } =
      readJson<{ id?: string; port?: number }>(join(this.folder, 'port')) ?? {}
    const isPort = Number.isInteger(port) && port > 0 && port < 2 ** 16
    return id !== undefined && isPort ? { id, port } : undefined
  }

  /** Records the sync daemon's id and loopback port, so that commands can find it. */
  writeDaemon(daemon: { id: string; port: number }): void {
    writeFileSync(join(this.folder, 'port'), JSON.stringify(daemon))
  }

  /**
   * Returns the user's answer to a paused pair's question if it has not been applied yet, or
   * undefined otherwise.
   */
  readAnswer(id: string): SyncAnswer | undefined {
    return readJson(join(this.folder, `${id}.answer`))
  }

  /**
   * Durably stores the user's answer to a paused pair's question, so that the next sync pass
   * applies it.
   */
  writeAnswer(id: string, answer: SyncAnswer): Promise<void> {
    return writeFileDurably(join(this.folder, `${id}.answer`), JSON.stringify(answer))
  }

  /** Deletes a pair's pending answer, if there is one. */
  removeAnswer(id: string): void {
    rmSync(join(this.folder, `${id}.answer`), { force: true })
  }

  /**
   * Reads a pair's last saved status. If it is missing or corrupt, the pair is reported as
   * `syncing`.
   */
  readStatus(id: string): SyncStatus {
    return { ...NEW_STATUS, ...readJson<SyncStatus>(join(this.stateFolder(id), 'status.json')) }
  }

  /**
   * Saves a pair's status, and never throws. If the disk is full, the old status is deleted to free
   * space, so a stale status is never shown.
   */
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
      // Without a status file, the pair is not reported as synced.
    }
  }
}

/**
 * Reads a JSON file. Returns undefined if it is missing or corrupt, because these files are
 * rewritten when they are needed.
 */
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
