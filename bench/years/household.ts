/**
 * Two computers that sync a folder, and a program that puts files. The number and the size of the
 * files stay the same.
 */
import { createHash, randomBytes } from 'node:crypto'
import fs from 'node:fs'
import { join } from 'node:path'
import { DAY_MS, MINUTE_MS } from '../../src/base/index.js'
import type { ApiClient } from '../../src/client/index.js'
import { claimFolder, PairFiles, PairSync, type SyncPair } from '../../src/sync/index.js'
import { tempPath } from '../harness.js'
import { rest } from './cluster.js'
import { skip } from './fast-clock.js'

export const SYNCED_FOLDER = '/documents'
const [FOLDERS, SMALL_FILES, SMALL_BYTES] = [5, 40, 8 * 1024]
/** Sync sends only the changed chunks of such a file. */
const LARGE_BYTES = 600 * 1024
/** The program keeps the reports of so many days. */
const REPORTS = 5
/** Sync waits two seconds before it removes a file. */
const BETWEEN_PASSES_MS = 3_000
const PASSES_MAX = 20

export interface Computer {
  local: string
  dataDir: string
  sync: PairSync
}

export class Household {
  readonly computers: readonly Computer[]
  readonly #client: ApiClient
  /** The current name of each small file. */
  readonly #names: string[] = []
  #changes = 0

  private constructor(computers: Computer[], client: ApiClient) {
    this.computers = computers
    this.#client = client
  }

  static async start(clients: readonly ApiClient[]): Promise<Household> {
    const computers = [
      await newComputer('laptop', clients[0]!),
      await newComputer('desktop', clients.at(-1)!),
    ]
    const household = new Household(computers, clients[0]!)
    const { local } = computers[0]!
    for (let at = 0; at < FOLDERS; at++) fs.mkdirSync(join(local, `folder${at}`))
    for (let at = 0; at < SMALL_FILES; at++) {
      household.#names.push(`folder${at % FOLDERS}/first${at}`)
      write(join(local, household.#names[at]!), randomBytes(SMALL_BYTES))
    }
    write(join(local, 'large'), randomBytes(LARGE_BYTES))
    for (const computer of computers) await sync(computer)
    return household
  }

  /**
   * One of the computers edits, moves, removes and adds files. @returns the {@link digestOf} the
   * synced folder afterwards
   */
  async work(day: number): Promise<string> {
    const [own, other] = day % 2 === 0 ? this.computers : this.computers.toReversed()
    const at = (name: string) => join(own!.local, name)
    for (const change of ['edit', 'edit', 'move', 'replace', 'edit']) {
      // The last tenth never changes.
      const file = (37 * this.#changes++) % (0.9 * SMALL_FILES)
      const before = this.#names[file]!
      if (change !== 'edit')
        this.#names[file] = `folder${this.#changes % FOLDERS}/file${this.#changes}`
      if (change === 'move') fs.renameSync(at(before), at(this.#names[file]!))
      else write(at(this.#names[file]!), randomBytes(SMALL_BYTES))
      if (change === 'replace') fs.rmSync(at(before))
    }
    const large = fs.readFileSync(at('large'))
    randomBytes(100).copy(large, (day * 99_991) % (LARGE_BYTES - 100))
    write(at('large'), large)
    for (const computer of [own!, other!]) await sync(computer)
    await this.#report(day)
    const digest = digestOf(own!.local)
    if (digestOf(other!.local) !== digest) throw new Error(`the computers differ on day ${day}`)
    return digest
  }

  /** A new folder with a file, and each week a token that expires. */
  async #report(day: number): Promise<void> {
    const client = this.#client
    await client.namespace.mkdir({ path: `/reports/${day}`, parents: true })
    await client.put(randomBytes(SMALL_BYTES), `/reports/${day}/report`)
    if (day % 7 === 0) await client.access.createToken({ ttlMs: DAY_MS })
    if (day > REPORTS)
      await client.namespace.removePath({ path: `/reports/${day - REPORTS}`, recursive: true })
  }
}

async function newComputer(device: string, client: ApiClient): Promise<Computer> {
  const pair: SyncPair = {
    id: randomBytes(8).toString('hex'),
    local: tempPath(device),
    remote: SYNCED_FOLDER,
    direction: 'two-way',
    keepsRemoved: false,
    asks: true,
    only: [],
    except: [],
    limitBytesPerSecond: 0,
    isPaused: false,
  }
  const dataDir = tempPath(`${device}-data`)
  fs.mkdirSync(dataDir)
  const files = new PairFiles(dataDir)
  await claimFolder(pair)
  await files.write(pair)
  return { local: pair.local, dataDir, sync: new PairSync({ client, files, device }, pair) }
}

/** The file system has the real time, so the file gets that of the fast clock. */
function write(path: string, bytes: Uint8Array): void {
  fs.writeFileSync(path, bytes)
  fs.utimesSync(path, new Date(), new Date(Date.now() - MINUTE_MS))
}

async function sync({ sync }: Computer): Promise<void> {
  for (let passes = 0; passes < PASSES_MAX; passes++) {
    const { halt, problems, isSettling } = await sync.pass({ isFull: passes === 0 })
    if (halt || problems.length > 0) throw new Error(`sync: ${JSON.stringify(halt ?? problems)}`)
    if (!isSettling) return
    await rest()
    skip(BETWEEN_PASSES_MS)
  }
  throw new Error('sync does not come to rest')
}

/** A hash of the paths and bytes of all files, without `.dps-sync`. */
export function digestOf(folder: string, hash = createHash('sha256')): string {
  for (const name of fs.readdirSync(folder).sort()) {
    const path = join(folder, name)
    if (name === '.dps-sync') continue
    hash
      .update(`${name}\0`)
      .update(fs.statSync(path).isFile() ? fs.readFileSync(path) : digestOf(path))
  }
  return hash.digest('hex')
}
