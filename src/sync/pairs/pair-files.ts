/**
 * The folder `sync` of a data directory. Commands and the process that syncs talk through its files, so each works without
 * the other. docs/internals/formats.md describes them.
 */
import { mkdirSync, readdirSync, readFileSync, renameSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { DpsError, FORMAT, otherFormat, parseStamp } from '../../base/index.js'
import { writeFileDurably } from '../../store/index.js'
import type { SyncAnswer, SyncEngineInit } from '../engine/index.js'
import { NEW_STATUS, type SyncStatus } from './status.js'

const SETTINGS = /^([0-9a-f]{16})\.json$/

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
    return names.flatMap((name) => SETTINGS.exec(name)?.[1] ?? [])
  }

  /** Undefined if the pair was removed. @throws FAILED_PRECONDITION if its file is damaged, or has another format */
  read(id: string): SyncPair | undefined {
    const path = join(this.folder, `${id}.json`)
    const text = unlessMissing(() => readFileSync(path, 'utf8'))
    if (text === undefined) return undefined
    const { format, ...pair } = parsed<SyncPair & { format: number }>(text) ?? {}
    if (format === FORMAT) return { ...(pair as SyncPair), id }
    const hint = 'delete it, and add the folder again'
    const stamp = parseStamp(text)
    if (stamp !== undefined) throw otherFormat(path, stamp, hint)
    throw new DpsError('FAILED_PRECONDITION', `${path} is damaged`, { hint })
  }

  /** Creates or replaces the settings of a pair, durably. */
  async write({ id, ...pair }: SyncPair): Promise<void> {
    mkdirSync(this.stateFolder(id), { recursive: true, mode: 0o700 })
    const text = JSON.stringify({ format: FORMAT, ...pair }, undefined, 2)
    await writeFileDurably(join(this.folder, `${id}.json`), `${text}\n`)
  }

  /** Deletes the settings and the answer of a pair, so no further pass begins. Its state folder stays. */
  remove(id: string): void {
    rmSync(join(this.folder, `${id}.json`), { force: true })
    this.removeAnswer(id)
  }

  /** The path of the folder with the pair's database and status. */
  stateFolder(id: string): string {
    return join(this.folder, id)
  }

  /** The port on loopback at which the sync daemon answers with its id. The daemon may have ended. */
  readDaemon(): { id: string; port: number } | undefined {
    return readJson(join(this.folder, 'port'))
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
    return readJson(join(this.stateFolder(id), 'status.json')) ?? NEW_STATUS
  }

  /** Never throws. If the disk is full, the old status is deleted to make room, so an outdated one is never shown. */
  writeStatus(id: string, status: SyncStatus): void {
    const path = join(this.stateFolder(id), 'status.json')
    const aside = `${path}.${process.pid}`
    try {
      try {
        writeFileSync(aside, JSON.stringify(status))
        renameSync(aside, path)
      } catch {
        for (const each of [aside, path]) rmSync(each, { force: true })
        writeFileSync(path, JSON.stringify({ ...status, problems: [], conflicts: [] }))
      }
    } catch {
      // Without a file, nothing is said to be synced.
    }
  }
}

function readJson<T>(path: string): T | undefined {
  return parsed(unlessMissing(() => readFileSync(path, 'utf8')) ?? '')
}

function parsed<T>(text: string): T | undefined {
  try {
    return JSON.parse(text) ?? undefined
  } catch {
    return undefined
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
