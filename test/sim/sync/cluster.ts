/** The folder of a pair in a cluster, with the ids, versions and checks of `SyncService`. */
import { createHash } from 'node:crypto'
import { DpsError } from '../../../src/base/index.js'
import type {
  ChangeOutcome,
  ClusterPosition,
  DiskFile,
  MassChangeDecision,
  Pieces,
  RemoteChange,
  RemoteEntry,
  RemoteOutcomes,
  RemoteVersion,
  SyncRemote,
} from '../../../src/sync/engine/index.js'
import { namesOf, split } from './paths.js'

export interface ClusterNode {
  id: number
  version: number
  kind: 'file' | 'symlink' | 'folder'
  data: string
  /** False for a file whose hash the cluster doesn't know. */
  hasHash: boolean
  mode: number
  mtimeMs: number
  children: Map<string, ClusterNode>
}

interface ClusterState {
  root: ClusterNode
  index: number
  nextId: number
  /** The last index of each earlier epoch. */
  ended: Map<string, number>
  epoch: string
  /** The SHA-256 of each content that was ever written in the past of this state. */
  written: Set<string>
  decisions: MassChangeDecision[]
}

const aborted = () => new DpsError('ABORTED', 'it has changed')

export class MemoryCluster {
  state: ClusterState = {
    root: newNode(1, 'folder'),
    index: 1,
    nextId: 2,
    ended: new Map(),
    epoch: '0',
    written: new Set(),
    decisions: [],
  }
  /** The contents that were written since the last restore. */
  readonly stored = new Set<string>()
  /** The index of the backup that was restored last. */
  restoredIndex = 0
  #epochs = 0

  backup(): ClusterState {
    return structuredClone(this.state)
  }

  restore(backup: ClusterState): void {
    this.state = structuredClone(backup)
    this.stored.clear()
    this.restoredIndex = backup.index
    this.state.ended.set(backup.epoch, backup.index)
    this.state.epoch = String(++this.#epochs)
  }

  get position(): ClusterPosition {
    return { clusterId: 'cluster', index: this.state.index, epoch: this.state.epoch }
  }

  isInPast({ epoch, index }: ClusterPosition): boolean {
    return (
      index <= (epoch === this.state.epoch ? this.state.index : (this.state.ended.get(epoch) ?? -1))
    )
  }

  find(path: string): ClusterNode | undefined {
    let node: ClusterNode | undefined = this.state.root
    for (const name of namesOf(path)) node = node?.children.get(name)
    return node
  }

  at({ path, id, version }: RemoteVersion): ClusterNode {
    const node = this.find(path)
    if (node?.id !== id || (node.kind !== 'folder' && node.version !== version)) throw aborted()
    return node
  }

  entries(): [path: string, node: ClusterNode][] {
    const found: [string, ClusterNode][] = [['', this.state.root]]
    for (const [path, { children }] of found) {
      for (const [name, node] of children)
        found.push([path === '' ? name : `${path}/${name}`, node])
    }
    return found.slice(1)
  }

  apply(change: RemoteChange, hasHash = true): ChangeOutcome {
    const { kind, path, version, to } = change
    const [above, name] = split(path)
    const parent = this.find(above)
    if (parent?.id !== change.parentId) return aborted()
    let node = parent.children.get(name)
    if (version > 0 && node?.id !== change.id) return aborted()
    const mayDiffer = kind === 'move' && node?.kind === 'folder' && version > 0
    if ((node?.version ?? 0) !== version && !mayDiffer) return aborted()
    if (to !== undefined) {
      const target = this.find(split(to)[0])
      if (target?.id !== change.toParentId || this.find(to)) return aborted()
      if (to.startsWith(`${path}/`)) return new DpsError('INVALID_ARGUMENT', 'into itself')
    }
    this.state.index++
    this.#touch(above)
    if (kind === 'remove' || kind === 'move') parent.children.delete(name)
    if (to !== undefined) {
      this.#touch(split(to)[0])
      this.find(split(to)[0])!.children.set(split(to)[1], node!)
    }
    if (kind === 'mkdir' || kind === 'file' || kind === 'symlink') {
      node = newNode(node?.id ?? this.state.nextId++, kind === 'mkdir' ? 'folder' : kind)
      Object.assign(node, {
        hasHash,
        data: change.target ?? Buffer.from(change.data ?? []).toString('latin1'),
      })
      parent.children.set(name, node)
      this.stored.add(node.data)
      this.state.written.add(createHash('sha256').update(node.data, 'latin1').digest('base64'))
    }
    Object.assign(node!, {
      version: this.state.index,
      mode: change.mode ?? node!.mode,
      mtimeMs: change.mtimeMs ?? node!.mtimeMs,
    })
    return { id: node!.id, version: node!.version, cid: `cid of ${node!.data}` }
  }

  /** A change by somebody who has just looked. */
  change(change: Omit<RemoteChange, 'parentId' | 'id' | 'version'>, hasHash = true): ChangeOutcome {
    const idAbove = (path = '') => this.find(split(path)[0])?.id ?? -1
    const { id = -1, version = 0 } = this.find(change.path) ?? {}
    return this.apply(
      { ...change, id, version, parentId: idAbove(change.path), toParentId: idAbove(change.to) },
      hasHash,
    )
  }

  #touch(path: string): void {
    let node = this.state.root
    node.version = this.state.index
    for (const name of namesOf(path)) {
      node = node.children.get(name)!
      node.version = this.state.index
    }
  }
}

function newNode(id: number, kind: ClusterNode['kind']): ClusterNode {
  return {
    id,
    version: 1,
    kind,
    data: '',
    hasHash: true,
    mode: 0o755,
    mtimeMs: 0,
    children: new Map(),
  }
}

const HASHES = new Map<string, string>()

function hashOf(data: string): string {
  if (!HASHES.has(data))
    HASHES.set(data, createHash('sha256').update(data, 'latin1').digest('base64'))
  return HASHES.get(data)!
}

function entryOf(
  name: string,
  { id, version, kind, data, hasHash, mode, mtimeMs, children }: ClusterNode,
): RemoteEntry {
  const content = kind !== 'file' ? data : hasHash ? hashOf(data) : undefined
  return {
    id,
    version,
    name,
    kind,
    content,
    cid: `cid of ${data}`,
    sizeBytes: data.length,
    mode,
    mtimeMs,
    entries: children.size,
  }
}

/** Of downloads. */
const CHUNK_BYTES = 8

/**
 * @param travel is awaited before a request arrives and before its answer does. It may throw
 * @param onChange is called before each change
 */
export function remoteOf(
  cluster: MemoryCluster,
  travel: () => Promise<void> | undefined,
  onChange: (change: RemoteChange) => void,
): SyncRemote {
  const call = async <T>(work: () => T): Promise<T> => {
    await travel()
    const answer = work()
    await travel()
    return answer
  }
  const apply = (
    changes: readonly RemoteChange[],
    seen: ClusterPosition,
    hasHash: boolean,
  ): Promise<RemoteOutcomes> =>
    call(() => {
      if (!cluster.isInPast(seen)) throw aborted()
      for (const change of changes) onChange(change)
      return {
        outcomes: changes.map((each) => cluster.apply(each, hasHash)),
        position: cluster.position,
      }
    })
  const bytesOf = (file: RemoteVersion) => Buffer.from(cluster.at(file).data, 'latin1')
  return {
    decisions: () => call(() => [...cluster.state.decisions]),
    batchBytes: 30,
    check: (seen) =>
      call(() => ({
        position: cluster.position,
        isInPast: seen === undefined || cluster.isInPast(seen),
        sharedIndex: seen === undefined || cluster.isInPast(seen) ? 0 : cluster.restoredIndex,
        folder: entryOf('', cluster.state.root),
      })),
    createFolder: async () => {},
    list: (folder, since) =>
      call(() => {
        const entries: RemoteEntry[] = []
        for (const [name, node] of cluster.at(folder).children)
          if (node.version > since) entries.push(entryOf(name, node))
        return entries
      }),
    apply: (changes, { seen }) => apply(changes, seen, true),
    async upload(
      change,
      { pieces, replaced }: { pieces: Pieces; replaced: RemoteVersion | undefined },
      { seen, signal },
    ) {
      const all: Uint8Array[] = []
      for await (const piece of pieces) {
        signal?.throwIfAborted()
        all.push(piece)
        await travel()
      }
      return await apply([{ ...change, data: Buffer.concat(all) }], seen, replaced === undefined)
    },
    read: (files) =>
      call(() =>
        files.map((file) => {
          try {
            return bytesOf(file)
          } catch (error) {
            return error as DpsError
          }
        }),
      ),
    async download(file, { part, onKept }, { signal }) {
      const bytes = await call(() => bytesOf(file))
      const chunkAt = (offset: number) => bytes.subarray(offset, offset + CHUNK_BYTES)
      let at = 0
      for (; part && at < bytes.length; at += CHUNK_BYTES) {
        if (!chunkAt(at).equals(await part.read(at, CHUNK_BYTES))) break
        onKept(chunkAt(at))
      }
      return (async function* () {
        for (; at < bytes.length; at += CHUNK_BYTES) {
          await travel()
          signal?.throwIfAborted()
          yield chunkAt(at)
        }
      })()
    },
    hash: (file, sizeBytes) => call(() => hashOf(cluster.at(file).data.slice(0, sizeBytes))),
    lost: async () => [],
    isEqual: async (file, local: DiskFile) =>
      (await call(() => bytesOf(file))).equals(await local.read(0, 1000)),
  }
}
