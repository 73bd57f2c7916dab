/**
 * Pairs on the real disk, with a real node in this process. The test decides when a pass runs, and
 * moves its clock.
 */
import { randomBytes, randomUUID } from 'node:crypto'
import * as fs from 'node:fs'
import { dirname, join } from 'node:path'
import { expect } from 'vitest'
import { ApiClient } from '../../src/client/index.js'
import { FolderDisk } from '../../src/sync/adapters/index.js'
import type { SyncDisk } from '../../src/sync/engine/index.js'
import {
  answerTo,
  claimFolder,
  type MassChange,
  PairFiles,
  PairSync,
  type PassReport,
  type SyncPair,
} from '../../src/sync/index.js'
import { CountingProxy, type Traffic } from '../support/counting-proxy.js'
import type { LocalPeer } from '../support/nodes.js'
import { cleanUp, tempDir } from '../support/temp.js'
import { driveTree, localTree, type Tree, writeTree } from '../support/trees.js'

const PASSES_MAX = 10
/** Longer than sync waits for a file to be quiet, or for the other half of a move. */
const BETWEEN_PASSES_MS = 3_000

export interface ComputerOptions extends Partial<SyncPair> {
  disk?(root: string): SyncDisk
}

/** A folder of the drive that no other test uses. */
export class Drive {
  readonly path = `/${randomUUID()}`
  peer: LocalPeer

  constructor(peer: LocalPeer) {
    this.peer = peer
  }

  /** A computer with a pair for this folder. No pass has run yet. */
  async computer(name: string, { disk, ...settings }: ComputerOptions = {}): Promise<Computer> {
    const pair: SyncPair = {
      id: randomBytes(8).toString('hex'),
      local: join(tempDir(), name),
      remote: this.path,
      direction: 'two-way',
      keepsRemoved: false,
      asks: true,
      only: [],
      except: [],
      limitBytesPerSecond: 0,
      isPaused: false,
      ...settings,
    }
    await claimFolder(pair)
    const computer = new Computer(name, pair, disk?.(pair.local) ?? new FolderDisk(pair.local))
    await computer.files.write(pair)
    await computer.connect(this.peer)
    return computer
  }

  tree(): Promise<Tree> {
    return driveTree(this.peer.client, this.path)
  }

  async put(files: Record<string, string | Buffer>): Promise<void> {
    const { client } = this.peer
    for (const [name, content] of Object.entries(files)) {
      const path = `${this.path}/${name}`
      await client.namespace.mkdir({ path: dirname(path), parents: true })
      await client.put(Buffer.from(content), path)
    }
  }

  async stat(name: string) {
    return (await this.peer.client.namespace.statPath({ path: `${this.path}/${name}` })).entry!
  }

  async pastVersions(name: string) {
    const path = `${this.path}/${name}`
    return (await this.peer.client.versions.listVersions({ path })).versions
  }

  /**
   * Syncs the computers in turn, and the earlier ones again. Then each of them, and the drive, must
   * have this tree.
   */
  async expectEverywhere(computers: readonly Computer[], tree: Tree): Promise<void> {
    for (const computer of [...computers, ...computers.slice(0, -1)]) await computer.sync()
    expect(await this.tree()).toEqual(tree)
    for (const computer of computers) {
      expect(computer.tree(), computer.name).toEqual(tree)
      const clean = { halt: undefined, problems: [], pending: 0, changes: 0 }
      expect(await computer.sync(), computer.name).toMatchObject(clean)
    }
  }
}

export class Computer {
  readonly name: string
  readonly disk: SyncDisk
  readonly files = new PairFiles(tempDir())
  pair: SyncPair
  client!: ApiClient
  /** The time of the passes. It begins ahead of the disk's, so that all files are quiet. */
  nowMs = Date.now() + 10 * 60_000
  line!: CountingProxy
  #sync!: PairSync

  constructor(name: string, pair: SyncPair, disk: SyncDisk) {
    this.name = name
    this.pair = pair
    this.disk = disk
  }

  /** Bytes on its connections to the node during the last `sync`. */
  get traffic(): Traffic {
    return this.line.traffic
  }

  /** Restarts, and uses this node through a proxy that counts the bytes. */
  async connect({ node }: LocalPeer, token = node.api.token): Promise<void> {
    this.line = await CountingProxy.to(node.api.url)
    const client = new ApiClient({ ...node.api, url: this.line.url, token })
    cleanUp(() => client.close())
    this.client = client
    this.restart()
  }

  /** Forgets all that is not in the database. */
  restart(): void {
    const { client, files, disk, name: device } = this
    const clock = { now: () => this.nowMs, monotonicMs: () => this.nowMs }
    this.#sync = new PairSync({ client, files, disk, clock, device }, this.pair)
  }

  async set(settings: Partial<SyncPair>): Promise<void> {
    this.pair = { ...this.pair, ...settings }
    await this.files.write(this.pair)
    this.restart()
  }

  pass(options: Parameters<PairSync['pass']>[0] = {}): Promise<PassReport> {
    return this.#sync.pass({ isFull: true, ...options })
  }

  /** Tells the next pass of a change in this folder, as the watcher does. */
  hint(path: string): void {
    this.#sync.hint(path)
  }

  /** Makes passes until nothing is waited for. `changes` are those of all of them. */
  async sync(): Promise<PassReport> {
    this.line.traffic = { sent: 0, received: 0 }
    let changes = 0
    for (let passes = 0; passes < PASSES_MAX; passes++) {
      this.nowMs += BETWEEN_PASSES_MS
      const report = await this.pass()
      changes += report.changes
      if (!report.isSettling) return { ...report, changes }
    }
    throw new Error(`${this.name} has not settled in ${PASSES_MAX} passes`)
  }

  /** Answers the halt of the last pass, as `sync resume` does. */
  async answer(choice: 'merge' | 'apply'): Promise<void> {
    const [id, halt] = [randomUUID(), this.files.readStatus(this.pair.id).halt!]
    await this.files.writeAnswer(this.pair.id, answerTo(halt, choice, id))
    if (choice === 'merge' && halt.cause === 'unignored') await this.set({ ignore: halt.keeping })
  }

  get database(): string {
    return join(this.files.stateFolder(this.pair.id), 'db')
  }

  at(path: string): string {
    return join(this.pair.local, path)
  }

  tree(): Tree {
    return localTree(this.pair.local)
  }

  /** The files in the local trash as `path: content`, without the folders for the minutes. */
  trash(): string[] {
    const trash = this.at('.dps-sync/trash')
    const entries = Object.entries(fs.existsSync(trash) ? localTree(trash) : {})
    return entries.map(([path, text]) => `${path.replace(/^[^/]*\//, '')}: ${text}`).sort()
  }

  /**
   * A file that exists gets another ctime, as it would after the quiet time that the test's clock
   * skips.
   */
  write(tree: Record<string, string | Buffer>): void {
    for (const [name, content] of Object.entries(tree)) {
      const before = this.disk.stat(name)
      do writeTree(this.pair.local, { [name]: content })
      while (before?.kind === 'file' && fs.lstatSync(this.at(name)).ctimeMs === before.ctimeMs)
    }
  }

  move(from: string, to: string): void {
    fs.mkdirSync(dirname(this.at(to)), { recursive: true })
    fs.renameSync(this.at(from), this.at(to))
  }

  remove(...paths: string[]): void {
    for (const path of paths) fs.rmSync(this.at(path), { recursive: true })
  }

  /** The name of this computer's conflict copy. */
  copyOf(stem: string, extension = '', number = 1): string {
    const day = new Date(this.nowMs).toLocaleDateString('sv')
    return `${stem} (conflict, ${this.name}, ${day}${number > 1 ? `, ${number}` : ''})${extension}`
  }
}

/** A real disk on which names with the same `fold` are one name, and keep their spelling. */
export function foldingDisk(root: string, fold: (name: string) => string): SyncDisk {
  const real = new FolderDisk(root)
  const find = (path: string) =>
    path.split('/').reduce((above, name) => {
      const names = real.stat(above)?.kind === 'folder' ? real.names(above) : []
      const spelled = names.find((each) => fold(each) === fold(name)) ?? name
      return above === '' ? spelled : `${above}/${spelled}`
    }, '')
  return {
    stat: (path) => real.stat(find(path)),
    names: (path) => real.names(find(path)),
    readLink: (path) => real.readLink(find(path)),
    open: (path) => real.open(find(path)),
    write: (path, pieces, attributes) => real.write(find(path), pieces, attributes),
    setAttributes: (path, attributes) => real.setAttributes(find(path), attributes),
    mkdir: (path, mode) => real.mkdir(find(path), mode),
    symlink: (target, path) => real.symlink(target, find(path)),
    link: (from, to) => real.link(find(from), find(to)),
    rename: (from, to) => real.rename(find(from), find(from) === find(to) ? to : find(to)),
    unlink: (path) => real.unlink(find(path)),
    rmdir: (path) => real.rmdir(find(path)),
    syncFolder: (path) => real.syncFolder(find(path)),
    freeBytes: () => real.freeBytes(),
    layout: () => real.layout(),
    openFiles: () => real.openFiles(),
    mountPoints: () => real.mountPoints(),
    nameProblem: (name) => real.nameProblem(name),
    watch: () => {},
  }
}

/** Two computers that have synced these files. */
export async function syncedPair(peer: LocalPeer, tree: Record<string, string | Buffer>) {
  const drive = new Drive(peer)
  const [a, b] = [await drive.computer('a'), await drive.computer('b')]
  a.write(tree)
  await a.sync()
  await b.sync()
  return { drive, a, b }
}

/** Syncs, and expects a question about a mass change. */
export async function ask(computer: Computer): Promise<MassChange> {
  const { halt } = await computer.sync()
  expect(halt?.cause, computer.name).toBe('mass-change')
  return halt as MassChange
}

export async function expectNoQuestion(...computers: Computer[]): Promise<void> {
  for (const each of computers)
    expect(await each.sync(), each.name).toMatchObject({ halt: undefined, pending: 0 })
}

/** An error as Node.js throws it. */
export function systemError(code: string, text: string): Error {
  return Object.assign(new Error(`${code}: ${text}, open 'file'`), { code, syscall: 'open' })
}
