/**
 * Stores which cluster this node is in: the directory `raft/` with its `member.json`. Also replaces one
 * membership by another.
 *
 * A new membership is prepared beside the old one in `raft.new/`. Its `member.json` is written last, so a
 * directory with this file is complete. Then the old directory is renamed to `raft.<clusterId>.<n>/`, where
 * it is kept, and the new one to `raft/`. After a crash either the old membership is still in place, or the
 * next `open` finishes the change.
 *
 * `member.copy.json` has the same content as `member.json`. If one file is damaged, it is replaced by the
 * other.
 */
import { createHash, randomBytes } from 'node:crypto'
import { mkdir, open, readdir, readFile, rm } from 'node:fs/promises'
import { basename, dirname, join } from 'node:path'
import { isDeepStrictEqual } from 'node:util'
import { base58btc } from 'multiformats/bases/base58'
import { DpsError, isCorruptionError, renamePath, writeFileDurably } from '../../base/index.js'
import { LOST_IDENTITY_HINT } from '../../network/index.js'
import type { Log } from '../../observability/index.js'
import {
  type Configuration,
  configurationOf,
  type NodeId,
  nodeIdOf,
  peerOf,
} from '../../raft/index.js'
import type { MemberAddress } from '../members/index.js'

const MEMBER_FORMAT = 1
const MEMBER_FILE = 'member.json'
const COPY_FILE = 'member.copy.json'
const CHECK_CHARS = 16
const CLUSTER_ID_BYTES = 16

/** The facts about its membership that a node needs before it can open its replica. */
export interface Membership {
  clusterId: string
  nodeId: NodeId
  /** The configuration at index 0 of the cluster's log. The same on every member. */
  boot: Configuration
  /** The cluster's mode when this node joined. The replicated record has the current one. */
  mode: string
  /**
   * The other members that this node knew last. It accepts messages from them until its log contains the
   * current members: after joining, and after its log or state was damaged.
   */
  members: readonly MemberAddress[]
  /** True if this node knows that it was removed from the cluster. */
  removed: boolean
  /** Set once this node has stepped aside, because the majority has another past. */
  diverged?: true
  /**
   * Set with `diverged` if the cluster was recovered without this node: the last index of its log that the new cluster
   * is known to have.
   */
  supersededAt?: number
  /** Set on the node that has recovered this cluster: the last index that it had of the former cluster's log. */
  recoveredAt?: number
  /** True once the log has been written. If the log is missing later, this node's votes are lost. */
  started: boolean
  /** Set while files of the former membership still have to be imported. With `after`, only those written after that log index. */
  pendingImport?: { from: string; under: string; after?: number }
}

export class MemberDir {
  readonly path: string
  #current: Membership

  private constructor(path: string, current: Membership) {
    this.path = path
    this.#current = current
  }

  /**
   * Completes a change that a crash interrupted, then reads the membership. Without one it creates a cluster
   * of one.
   *
   * @throws DATA_LOSS if the membership is unreadable: with a guess this node might vote twice. Also if it is that of
   * another peer id: the state gives no file to this one, so the node would free all its chunks
   */
  static async open(
    path: string,
    founder: { peerId: string; mode: string },
    log?: Pick<Log, 'warn'>,
  ): Promise<MemberDir> {
    const aside = `${path}.new`
    let current = await readMember(path, log)
    if (current === undefined) {
      if ((await readMember(aside)) === undefined) {
        await rm(aside, { recursive: true, force: true })
        await mkdir(aside, { mode: 0o700 })
        await writeMember(aside, foundingOf(founder))
      }
      await renamePath(aside, path)
      await syncDirectory(dirname(path))
      current = (await readMember(path))!
    } else {
      // Discards an unfinished change. The caller that began it was never told that it succeeded.
      await rm(aside, { recursive: true, force: true })
    }
    const member = peerOf(current.nodeId)
    if (member !== founder.peerId) {
      throw new DpsError(
        'DATA_LOSS',
        `the data in ${dirname(path)} belongs to the peer ${member}, but its identity.key was lost or replaced`,
        {
          hint: LOST_IDENTITY_HINT,
        },
      )
    }
    return new MemberDir(path, current)
  }

  get current(): Membership {
    return this.#current
  }

  /** Creates an empty directory for the next membership. The caller may put a log and a state into it. */
  async prepare(): Promise<string> {
    const aside = `${this.path}.new`
    await rm(aside, { recursive: true, force: true })
    await mkdir(aside, { mode: 0o700 })
    return aside
  }

  /**
   * Replaces the current directory by the prepared one. No file in the current one may be open.
   *
   * @returns the path where the old directory is kept
   */
  async adopt(membership: Membership): Promise<string> {
    const aside = `${this.path}.new`
    await writeMember(aside, membership)
    const kept = await this.keepPath()
    await renamePath(this.path, kept)
    await renamePath(aside, this.path)
    await syncDirectory(dirname(this.path))
    this.#current = membership
    return kept
  }

  /** The path where {@link adopt} would keep the current directory. */
  async keepPath(): Promise<string> {
    const prefix = `${basename(this.path)}.${this.#current.clusterId}.`
    const names = await readdir(dirname(this.path))
    const numbers = names
      .filter((name) => name.startsWith(prefix))
      .map((name) => Number(name.slice(prefix.length)))
    return join(dirname(this.path), `${prefix}${Math.max(0, ...numbers) + 1}`)
  }

  /** @throws DATA_LOSS if the log was deleted, because this node's votes are then unknown */
  async checkLog(): Promise<void> {
    if (!this.#current.started) return
    const names = await readdir(this.path)
    if (names.includes('log') || names.includes('log.promises')) return
    throw new DpsError('DATA_LOSS', `${join(this.path, 'log')} is missing`, {
      hint: `move ${this.path} away to continue as a cluster of one, then join again`,
    })
  }

  /** Changes fields of the current membership on disk. */
  async update(
    change: Partial<
      Pick<Membership, 'removed' | 'diverged' | 'supersededAt' | 'started' | 'members'>
    >,
  ): Promise<void> {
    const next = { ...this.#current, ...change }
    if (isDeepStrictEqual(next, this.#current)) return
    await this.#write(next)
  }

  async importDone(): Promise<void> {
    const { pendingImport: _, ...rest } = this.#current
    await this.#write(rest)
  }

  async #write(membership: Membership): Promise<void> {
    await writeMember(this.path, membership)
    this.#current = membership
  }
}

export function newClusterId(): string {
  return base58btc.encode(randomBytes(CLUSTER_ID_BYTES)).slice(1)
}

/** The membership of a new cluster with this peer as its only member. */
export function foundingOf({ peerId, mode }: { peerId: string; mode: string }): Membership {
  const nodeId = nodeIdOf(peerId, 1)
  return {
    clusterId: newClusterId(),
    nodeId,
    boot: configurationOf([nodeId]),
    mode,
    members: [],
    removed: false,
    started: false,
  }
}

async function writeMember(path: string, membership: Membership): Promise<void> {
  const value = { format: MEMBER_FORMAT, ...membership }
  const text = `${JSON.stringify({ ...value, check: checkOf(value) }, undefined, 2)}\n`
  // Written one after the other, so that a crash damages at most one of them.
  await writeFileDurably(join(path, MEMBER_FILE), text)
  await writeFileDurably(join(path, COPY_FILE), text)
}

/** The checksum of a member file. It is checked first, so later formats must keep it. */
export function checkOf(value: object): string {
  const digest = createHash('sha256').update(JSON.stringify(value)).digest('hex')
  return digest.slice(0, CHECK_CHARS)
}

/**
 * Reads `member.json`, or its copy if it is missing or damaged. The other file is then replaced.
 *
 * @returns undefined if the directory doesn't exist, or is an unfinished `raft.new/`
 * @throws DATA_LOSS if neither file can be read
 */
export async function readMember(
  path: string,
  log?: Pick<Log, 'warn'>,
): Promise<Membership | undefined> {
  const [found, copy] = [await foundIn(path, MEMBER_FILE), await foundIn(path, COPY_FILE)]
  const usable = found.membership ?? copy.membership
  if (usable === undefined) {
    const names = await readdir(path).catch(() => [])
    if (found.failure !== undefined) throw found.failure
    if (names.length === 0 || path.endsWith('.new')) return undefined
    throw damaged(join(path, MEMBER_FILE), 'it is missing')
  }
  for (const [name, { membership }] of [
    [MEMBER_FILE, found],
    [COPY_FILE, copy],
  ] as const) {
    if (membership === undefined)
      log?.warn(`${join(path, name)} is corrupt or was deleted; its copy is used instead`)
  }
  // If this fails, for example on a full disk, one good file is still there.
  if (!isDeepStrictEqual(found, copy)) await writeMember(path, usable).catch(() => {})
  return usable
}

async function foundIn(
  path: string,
  name: string,
): Promise<{ membership?: Membership | undefined; failure?: DpsError }> {
  try {
    return { membership: await readMemberFile(join(path, name)) }
  } catch (error) {
    if (error instanceof DpsError && error.code === 'DATA_LOSS') return { failure: error }
    throw error
  }
}

/** Undefined if the file doesn't exist. */
async function readMemberFile(file: string): Promise<Membership | undefined> {
  let text: string
  try {
    text = await readFile(file, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw isCorruptionError(error) ? damaged(file, "it can't be read", error) : error
  }
  let value: Partial<Membership> & { format?: unknown; check?: unknown }
  try {
    value = JSON.parse(text) ?? {}
  } catch (cause) {
    throw damaged(file, 'it is not JSON', cause)
  }
  const { check, ...checked } = value
  if (check !== checkOf(checked)) throw damaged(file, 'its checksum is wrong')
  if (Number.isSafeInteger(value.format) && (value.format as number) > MEMBER_FORMAT) {
    throw new DpsError('FAILED_PRECONDITION', `${file} was written by a newer dps-node`, {
      hint: 'use the dps-node version that wrote it, or a newer one',
    })
  }
  const { clusterId, nodeId, boot, mode, members, removed, diverged, started, pendingImport } =
    value
  const { supersededAt, recoveredAt } = value
  const isWhole =
    value.format === MEMBER_FORMAT &&
    typeof clusterId === 'string' &&
    typeof nodeId === 'string' &&
    typeof mode === 'string' &&
    typeof removed === 'boolean' &&
    typeof started === 'boolean' &&
    Array.isArray(boot?.voters) &&
    Array.isArray(members)
  if (!isWhole) throw damaged(file, 'required fields are missing')
  return {
    clusterId,
    nodeId,
    boot: configurationOf(boot.voters, boot.learners),
    mode,
    members,
    removed,
    ...(diverged === true && { diverged }),
    ...(supersededAt !== undefined && { supersededAt }),
    ...(recoveredAt !== undefined && { recoveredAt }),
    started,
    ...(pendingImport === undefined ? {} : { pendingImport }),
  }
}

function damaged(file: string, why: string, cause?: unknown): DpsError {
  return new DpsError('DATA_LOSS', `${file} is corrupt: ${why}`, {
    cause,
    hint: `move ${dirname(file)} away to continue as a cluster of one, then join again`,
  })
}

/**
 * Makes renames in the directory survive power loss. Some systems can't open directories; there this does
 * nothing.
 */
async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r').catch(() => undefined)
  await directory?.sync().catch(() => {})
  await directory?.close()
}
