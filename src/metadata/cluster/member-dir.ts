/**
 * Persists which cluster this node belongs to, in the file `member.json` of the `raft/` directory,
 * and switches from one membership to another in a crash-safe way.
 *
 * A new membership is prepared next to the old one in `raft.new/`. Its `member.json` is written
 * last, so a directory that has this file is complete. The old directory is then renamed to
 * `raft.<clusterId>.<n>/`, where it is kept, and the new one is renamed to `raft/`. After a crash,
 * either the old membership is still in place or the next `open` completes the switch.
 *
 * `member.copy.json` is an identical copy of `member.json`. If either file is corrupt, it is
 * restored from the other.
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
import { RECOVER_HINT } from '../client/index.js'
import type { MemberAddress } from '../members/index.js'

const MEMBER_FORMAT = 1
const MEMBER_FILE = 'member.json'
const COPY_FILE = 'member.copy.json'
const CHECK_CHARS = 16
const CLUSTER_ID_BYTES = 16

/** The membership details that a node needs before it can open its replica. */
export interface Membership {
  clusterId: string
  nodeId: NodeId
  /** The Raft configuration at index 0 of the cluster's log. It is the same on every member. */
  boot: Configuration
  /**
   * The cluster's mode at the time this node joined. The current mode is in the replicated cluster
   * record.
   */
  mode: string
  /**
   * The other members, as this node last knew them. The node accepts messages from them while its
   * log doesn't list the current members, which is the case after joining and after log or state
   * corruption.
   */
  members: readonly MemberAddress[]
  /** True if this node knows that it was removed from the cluster. */
  removed: boolean
  /** Set once this node has fenced itself because its history has diverged from the majority's. */
  diverged?: true
  /**
   * Index of the last entry in this node's log that the recovered cluster is known to have. Set,
   * together with `diverged`, if the cluster was recovered without this node.
   */
  supersededAt?: number
  /**
   * Index of this node's last log entry in the former cluster. Set only on the node that ran the
   * recovery.
   */
  recoveredAt?: number
  /**
   * Peer ids of the other members of the cluster that this node was in before it joined this one.
   * They may ask whether that cluster has been superseded.
   */
  formerPeers?: readonly string[]
  /**
   * True once the log has been created. If the log is missing after that, this node has lost the
   * record of its votes.
   */
  started: boolean
  /**
   * Set while files from the previous membership still have to be imported. If a stored
   * record has `after`, only the files written after that log index are imported.
   */
  pendingImport?: { from: string; under: string; after?: number }
}

/** The `raft/` directory of this node, and the membership that is stored in it. */
export class MemberDir {
  readonly path: string
  #current: Membership

  private constructor(path: string, current: Membership) {
    this.path = path
    this.#current = current
  }

  /**
   * Opens the directory and reads the membership, first completing any switch that a crash
   * interrupted. If there is no membership, it creates a single-node cluster.
   *
   * @throws DATA_LOSS if the membership is unreadable, because guessing could make this node vote
   *   twice
   * @throws DATA_LOSS if the membership belongs to a different peer id. The state assigns no files
   *   to this node's id, so the node would free all its chunks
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
      // Discard an unfinished switch. This is safe because its caller was never told that it
      // succeeded.
      await rm(aside, { recursive: true, force: true })
    }
    const member = peerOf(current.nodeId)
    if (member !== founder.peerId) {
      throw new DpsError(
        'DATA_LOSS',
        `the data in ${dirname(path)} belongs to peer ${member}, but its identity.key was lost or replaced`,
        {
          hint: LOST_IDENTITY_HINT,
        },
      )
    }
    return new MemberDir(path, current)
  }

  /** The current membership, as it is stored on disk. */
  get current(): Membership {
    return this.#current
  }

  /**
   * Creates an empty directory for the next membership. The caller may put a log and a state into
   * it.
   */
  async prepare(): Promise<string> {
    const aside = `${this.path}.new`
    await rm(aside, { recursive: true, force: true })
    await mkdir(aside, { mode: 0o700 })
    return aside
  }

  /**
   * Replaces the current directory with the prepared one. No file in the current directory may be
   * open.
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

  /** Returns the path to which {@link adopt} would move the current directory. */
  keepPath(): Promise<string> {
    return keepPathOf(this.path, this.#current.clusterId)
  }

  /**
   * Checks that the Raft log still exists if it was ever created.
   *
   * @throws DATA_LOSS if the log was deleted, because it is then unknown how this node has voted
   */
  async checkLog(): Promise<void> {
    if (!this.#current.started) return
    const names = await readdir(this.path)
    if (names.includes('log') || names.includes('log.promises')) return
    throw new DpsError('DATA_LOSS', `${join(this.path, 'log')} is missing`, {
      hint: RECOVER_HINT,
    })
  }

  /** Updates fields of the current membership and saves it to disk if anything has changed. */
  async update(
    change: Partial<
      Pick<Membership, 'removed' | 'diverged' | 'supersededAt' | 'started' | 'members'>
    >,
  ): Promise<void> {
    const next = { ...this.#current, ...change }
    if (isDeepStrictEqual(next, this.#current)) return
    await this.#write(next)
  }

  /** Clears the pending import from the membership and saves it to disk. */
  async importDone(): Promise<void> {
    const { pendingImport: _, ...rest } = this.#current
    await this.#write(rest)
  }

  async #write(membership: Membership): Promise<void> {
    await writeMember(this.path, membership)
    this.#current = membership
  }
}

/** Returns an unused path for keeping the `raft/` directory at `path`. */
export async function keepPathOf(path: string, clusterId: string): Promise<string> {
  const prefix = `${basename(path)}.${clusterId}.`
  const names = await readdir(dirname(path))
  const numbers = names
    .filter((name) => name.startsWith(prefix))
    .map((name) => Number(name.slice(prefix.length)))
  return join(dirname(path), `${prefix}${Math.max(0, ...numbers) + 1}`)
}

/** Generates a random cluster id: 16 bytes, encoded as base58. */
export function newClusterId(): string {
  return base58btc.encode(randomBytes(CLUSTER_ID_BYTES)).slice(1)
}

/** Returns the membership of a new cluster that has this peer as its only member. */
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
  // Write the files one after the other, so that a crash can corrupt at most one of them.
  await writeFileDurably(join(path, MEMBER_FILE), text)
  await writeFileDurably(join(path, COPY_FILE), text)
}

/**
 * Computes the checksum of a member file. It is verified before the format version is read, so
 * future formats must keep this algorithm.
 */
export function checkOf(value: object): string {
  const digest = createHash('sha256').update(JSON.stringify(value)).digest('hex')
  return digest.slice(0, CHECK_CHARS)
}

/**
 * Reads `member.json`, falling back to its copy if it is missing or corrupt. If the two files
 * differ, both are rewritten from the one that was used.
 *
 * @returns the membership, or undefined if the directory doesn't exist or is an unfinished
 *   `raft.new/`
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
    throw corrupt(join(path, MEMBER_FILE), 'it is missing')
  }
  for (const [name, { membership }] of [
    [MEMBER_FILE, found],
    [COPY_FILE, copy],
  ] as const) {
    if (membership === undefined)
      log?.warn(`${join(path, name)} is corrupt or missing; using its copy instead`)
  }
  // Ignore a failure, for example on a full disk, because one good file still exists.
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

/** Reads and validates one member file. Returns undefined if the file doesn't exist. */
async function readMemberFile(file: string): Promise<Membership | undefined> {
  let text: string
  try {
    text = await readFile(file, 'utf8')
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined
    throw isCorruptionError(error) ? corrupt(file, "it can't be read", error) : error
  }
  let value: Partial<Membership> & { format?: unknown; check?: unknown }
  try {
    value = JSON.parse(text) ?? {}
  } catch (cause) {
    throw corrupt(file, 'it is not valid JSON', cause)
  }
  const { check, ...checked } = value
  if (check !== checkOf(checked)) throw corrupt(file, 'its checksum does not match')
  if (Number.isSafeInteger(value.format) && (value.format as number) > MEMBER_FORMAT) {
    throw new DpsError(
      'FAILED_PRECONDITION',
      `${file} was written by a newer version of dps-node`,
      {
        hint: 'use the dps-node version that wrote it, or a newer one',
      },
    )
  }
  const { clusterId, nodeId, boot, mode, members, removed, diverged, started, pendingImport } =
    value
  const { supersededAt, recoveredAt, formerPeers } = value
  const isWhole =
    value.format === MEMBER_FORMAT &&
    typeof clusterId === 'string' &&
    typeof nodeId === 'string' &&
    typeof mode === 'string' &&
    typeof removed === 'boolean' &&
    typeof started === 'boolean' &&
    Array.isArray(boot?.voters) &&
    Array.isArray(members)
  if (!isWhole) throw corrupt(file, 'required fields are missing')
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
    ...(formerPeers !== undefined && { formerPeers }),
    started,
    ...(pendingImport === undefined ? {} : { pendingImport }),
  }
}

function corrupt(file: string, why: string, cause?: unknown): DpsError {
  return new DpsError('DATA_LOSS', `${file} is corrupt: ${why}`, {
    cause,
    hint: RECOVER_HINT,
  })
}

/**
 * Syncs a directory, so that renames in it survive a power loss. It does nothing on systems that
 * can't open directories.
 */
export async function syncDirectory(path: string): Promise<void> {
  const directory = await open(path, 'r').catch(() => undefined)
  await directory?.sync().catch(() => {})
  await directory?.close()
}
