/**
 * Builds the aged drives that the trials copy, and records everything that they have acknowledged.
 */
import fs from 'node:fs'
import { basename, dirname, join } from 'node:path'
import { setTimeout as delay } from 'node:timers/promises'
import { Level } from 'level'
import type { ApiClient } from '../../src/client/index.js'
import { KIB, randomBytes } from '../support/data.js'
import { type NodeProcess, nodesIn, toArray } from './node-process.js'

export type Setup = 'single' | 'member'
export type Stop = 'clean' | 'kill'

/**
 * The state contains the absolute path of the vault. Linux resolves this one to a folder in the
 * working directory of the node, so trials that run at the same time each have their own copy.
 */
const VAULT_LOCATION = '/proc/self/cwd/vault'
export const VAULT = 'backup'

/** A file, an earlier version of one, or a published file. */
export interface Content {
  kind: 'file' | 'version' | 'trash' | 'pin'
  /** For a pin, its name. */
  path: string
  cid: string
  sizeBytes: number
  seed: number
  /** The number of a version, or of an entry in the trash. */
  past?: number
  isBackedUp: boolean
  /** True if it was written just before the kill. */
  isLast: boolean
}

export interface Template {
  setup: Setup
  stop: Stop
  /** Contains the data directories `n0`, `n1` and so on, and `vault`. */
  folder: string
  peerIds: string[]
  contents: Content[]
  users: { name: string; isLast: boolean }[]
  token: string
  revokedToken: string
  s3Key: { id: string; secret: string }
}

export const bytesOf = ({ sizeBytes, seed }: Pick<Content, 'sizeBytes' | 'seed'>) =>
  randomBytes(sizeBytes, seed)

/** Each round ends with a restart, which turns the log of each database into a table. */
const ROUNDS = 4
const SIZES = [40, 700, 3 * KIB, 20 * KIB, 90 * KIB, 600 * KIB]
/** The smallest memory budget has the smallest write buffers, and so gives the most tables. */
const SMALL_TABLES = { DPS_NODE_MEMORY: '256MB' }

/** Returns the two templates of a setup in `root`, and builds them unless they are there. */
export async function templatesIn(root: string, setup: Setup): Promise<Record<Stop, Template>> {
  const folderOf = (name: string) => join(root, `${setup}-${name}`)
  const description = folderOf('templates.json')
  if (!fs.existsSync(description)) {
    for (const name of ['build', 'clean', 'kill'])
      fs.rmSync(folderOf(name), { recursive: true, force: true })
    fs.mkdirSync(folderOf('build'), { recursive: true })
    const nodes = await nodesIn(folderOf('build'), setup === 'single' ? 1 : 3, 'template')
    try {
      fs.writeFileSync(description, JSON.stringify(await build(nodes, setup, folderOf)))
    } finally {
      await Promise.all(nodes.map((node) => node.stop('SIGKILL')))
    }
    fs.rmSync(folderOf('build'), { recursive: true })
  }
  const { clean, kill } = JSON.parse(fs.readFileSync(description, 'utf8'))
  return {
    clean: { ...clean, folder: folderOf('clean') },
    kill: { ...kill, folder: folderOf('kill') },
  }
}

async function build(nodes: NodeProcess[], setup: Setup, folderOf: (name: string) => string) {
  const first = nodes[0]!
  const contents: Content[] = []
  const users: Template['users'] = []
  let isLast = false

  const healthy = () =>
    until('healthy nodes', async () => {
      const all = await Promise.all(nodes.map((node) => node.health()))
      const { members } = await first.client.cluster.clusterStatus({})
      const voters = members.filter(({ role }) => role === 'voter').length
      return all.every(({ ok }) => ok) && (voters === nodes.length || members.length === 1)
    })
  const start = async () => {
    const started = await Promise.all(nodes.map((node) => node.start([], SMALL_TABLES)))
    const failed = nodes[started.indexOf(false)]
    if (failed) throw new Error(`a node of the template did not start:\n${failed.exit?.stderr}`)
    await healthy()
  }
  const stop = (signal?: NodeJS.Signals) => Promise.all(nodes.map((node) => node.stop(signal)))
  const draft = (kind: Content['kind'], path: string, sizeBytes: number): Content => {
    const seed = contents.length + 1
    contents.push({ kind, path, cid: '', sizeBytes, seed, isBackedUp: false, isLast })
    return contents.at(-1)!
  }
  const put = async (path: string, sizeBytes: number, kind: Content['kind'] = 'file') => {
    const content = draft(kind, path, sizeBytes)
    await first.client.namespace.mkdir({ path: dirname(path), parents: true })
    content.cid = (await first.client.put(bytesOf(content), path)).cid
    return content
  }
  const addUser = async (name: string) => {
    await first.client.access.setUser({ name, isNew: true, role: 'reader', paths: ['/'] })
    users.push({ name, isLast })
  }
  const writeRound = async (folder: string) => {
    for (const [at, size] of SIZES.entries()) await put(`${folder}/file-${at}`, size)
    const replaced = await put(`${folder}/edited`, 5 * KIB, 'version')
    await put(`${folder}/edited`, 6 * KIB)
    const removed = await put(`${folder}/removed`, 2 * KIB, 'trash')
    await first.client.namespace.removePath({ path: removed.path })
    const pages = await toArray(first.client.versions.listTrash({ all: true }))
    const versions = pages.flatMap((page) => page.versions)
    for (const each of [replaced, removed])
      each.past = versions.find(({ cid }) => cid === each.cid)!.number
    await addUser(`user-${users.length}`)
  }

  await start()
  if (nodes.length > 1) {
    const { token } = await first.client.cluster.invite({ uses: nodes.length - 1 })
    for (const node of nodes.slice(1)) await node.client.cluster.join({ token })
    await healthy()
  }
  await must(first, 'config', 'set', 'gc.interval', '12h')
  await must(first, 'vault', 'add', VAULT, VAULT_LOCATION)
  const { secret: token } = await first.client.access.createToken({ label: 'kept', role: 'admin' })
  const revoked = await first.client.access.createToken({ label: 'revoked', role: 'admin' })
  const { id, secret } = await first.client.s3.createKey({ path: '/' })
  const pin = draft('pin', 'published', 300 * KIB)
  for (const node of nodes)
    pin.cid = (await node.client.publish(bytesOf(pin), { name: pin.path })).cid
  await fillRaftLog(first.client, (await put('/old/busy', 100)).path)

  for (let round = 0; round < ROUNDS; round++) {
    await writeRound(`/round-${round}`)
    await first.client.history.seal({})
    await toArray(first.client.vaults.runVaultTask({ name: VAULT, task: 'backup' }))
    for (const each of contents) each.isBackedUp = each.kind === 'file'
    await stop()
    await start()
  }
  // These changes are in neither the history nor the vault, so a recovery from those alone would
  // undo them.
  await writeRound('/unsealed')
  await first.client.access.removeToken({ id: revoked.token!.id })
  await until('all copies', async () => {
    const all = await Promise.all(nodes.map((node) => node.health()))
    const stats = await Promise.all(
      contents
        .filter(({ kind }) => kind === 'file')
        .map(({ path }) => first.client.namespace.statPath({ path })),
    )
    return all.every(({ ok }) => ok) && stats.every((s) => s.holders.length === nodes.length)
  })

  const save = (stop: Stop): Template => {
    copyTree(folderOf('build'), folderOf(stop))
    for (const { name } of nodes) fs.rmSync(join(folderOf(stop), `${name}.log`))
    const peerIds = nodes.map(({ peerId }) => peerId)
    const secrets = { token, revokedToken: revoked.secret, s3Key: { id, secret } }
    return structuredClone({ setup, stop, folder: '', peerIds, contents, users, ...secrets })
  }
  await stop()
  const clean = save('clean')
  await requireCompactedLog(join(first.dataDir, 'raft', 'log'), folderOf('build/log-copy'))

  await start()
  isLast = true
  await addUser('user-last')
  for (const [at, size] of SIZES.entries()) await put(`/last/file-${at}`, size)
  await stop('SIGKILL')
  return { clean, kill: save('kill') }
}

/**
 * Sets one attribute of a file until the Raft log exceeds the 16 MiB at which it is compacted. The
 * state stays small.
 */
export async function fillRaftLog(client: ApiClient, path: string): Promise<void> {
  const request = { path, name: 'user.filler', value: Buffer.alloc(3900, 'x') }
  let left = 4500
  const send = async () => {
    while (left-- > 0) await client.edit.setUserAttribute(request)
  }
  await Promise.all(Array.from({ length: 64 }, send))
}

/**
 * With a complete log, a node could rebuild its state by replaying it, and faults in the state
 * would prove nothing.
 */
async function requireCompactedLog(path: string, scratch: string): Promise<void> {
  copyTree(path, scratch)
  const db = new Level<string, Buffer>(scratch, { valueEncoding: 'buffer' })
  const snapshot = await db.get('s')
  await db.close()
  fs.rmSync(scratch, { recursive: true })
  // The offset of the first index that is kept: see docs/internals/formats.md#raftlog.
  if (snapshot === undefined || snapshot.readBigUInt64BE(25) <= 1n)
    throw new Error('the Raft log of the template was not compacted')
}

async function must(node: NodeProcess, ...args: string[]): Promise<string> {
  const { status, stdout, stderr } = await node.run(...args)
  if (status !== 0) throw new Error(`dps-node ${args.join(' ')} ended with ${status}:\n${stderr}`)
  return stdout
}

async function until(what: string, probe: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + 120_000
  while (!(await probe().catch(() => false))) {
    if (performance.now() > deadline) throw new Error(`the template timed out waiting for ${what}`)
    await delay(100)
  }
}

/** Returns the relative paths of all files below a folder, sorted. */
export function filesIn(folder: string): string[] {
  return fs
    .readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => fs.lstatSync(join(folder, path)).isFile())
    .sort()
}

/**
 * Copies a folder so that a node takes the copy for the original: files that are hard links of each
 * other stay so, and `raft/stamp` gets its new inode number.
 *
 * @param sharesBallast links each `ballast` instead of copying its 96 MiB. A node changes it only
 *   on a full disk
 */
export function copyTree(from: string, to: string, { sharesBallast = true } = {}): void {
  const copies = new Map<number, string>()
  const copy = (source: string, target: string) => {
    const stats = fs.lstatSync(source)
    if (stats.isDirectory()) {
      fs.mkdirSync(target, { recursive: true, mode: stats.mode })
      for (const name of fs.readdirSync(source)) copy(join(source, name), join(target, name))
      return
    }
    const isShared = sharesBallast && basename(source) === 'ballast'
    const twin = isShared ? source : copies.get(stats.ino)
    if (twin !== undefined) return fs.linkSync(twin, target)
    fs.copyFileSync(source, target)
    copies.set(stats.ino, target)
    if (basename(source) === 'stamp' && basename(dirname(source)) === 'raft')
      fs.writeFileSync(target, `inode ${fs.statSync(target, { bigint: true }).ino}\n`)
  }
  copy(from, to)
}
