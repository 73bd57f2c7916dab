/**
 * Executes the sync actions that change the cluster. Each change is conditional on the version that
 * it expects to find.
 */
import { createHash } from 'node:crypto'
import { DpsError } from '../../base/index.js'
import {
  changed,
  recordAction,
  type SyncAction,
  type SyncItem,
  type SyncTree,
  wantedEntry,
} from '../plan/index.js'
import type { IgnoreRules } from './ignore-rules.js'
import { expectContent, remoteVersionOf } from './local-actions.js'
import {
  concurrentChangeError,
  durablePiecesOf,
  isOutdated,
  type LocalFolder,
  piecesOf,
  type Snapshot,
  type Stamp,
} from './local-folder.js'
import { laterThanScan, setSnapshot, stampOf } from './local-scan.js'
import type {
  ChangeOptions,
  ChangeOutcome,
  ClusterPosition,
  DiskFile,
  Pieces,
  RemoteChange,
  RemoteOutcomes,
  SyncRemote,
} from './ports.js'
import type { PairFacts } from './state.js'

/**
 * How much a small file may grow, in bytes, after its batch was assembled. With this limit, even
 * the largest batch still fits into one call.
 */
const GROWN_BYTES_MAX = 4 * 1024

export interface RemoteActionsComponents {
  tree: SyncTree
  facts: PairFacts
  local: LocalFolder
  ignoreRules: Pick<IgnoreRules, 'ignoresNow'>
  remote: Pick<SyncRemote, 'apply' | 'upload'>
  /**
   * Waits until the transfer may modify the sync tree; see `TransferScope`. Set only for large
   * files.
   */
  inTurn: (() => Promise<void>) | undefined
  onBytes(bytes: number): void
}

/** Sends local changes to the cluster and records the results in the tree. */
export class RemoteActions {
  readonly #components: RemoteActionsComponents
  readonly #options: Omit<ChangeOptions, 'seen'>

  constructor(components: RemoteActionsComponents, options: Omit<ChangeOptions, 'seen'>) {
    this.#components = components
    this.#options = options
  }

  /**
   * Executes a batch of actions in a single call. The batch must not contain large files.
   *
   * @param onEnd called for each action, with the error if it failed
   * @throws if the whole call fails
   */
  async run(
    actions: readonly SyncAction[],
    onEnd: (action: SyncAction, error?: unknown) => void,
  ): Promise<void> {
    const { tree, remote, onBytes } = this.#components
    const sent: SyncAction[] = []
    const changes: RemoteChange[] = []
    for (const action of actions) {
      // Another move in this plan may have put the destination inside the item.
      if ('to' in action && tree.isInside(action.to.parent, action.item, 'remote')) continue
      try {
        const isFile = this.#changeOf(action).kind === 'file'
        // Read the file first, because reading may update its recorded modification time.
        const data = isFile && { data: await this.#read(action) }
        changes.push({ ...this.#changeOf(action), ...data })
        sent.push(action)
      } catch (error) {
        onEnd(action, error)
      }
    }
    if (sent.length === 0) return
    const outcomes = this.#outcomesOf(await remote.apply(changes, this.#changeOptions()))
    for (const [at, action] of sent.entries()) {
      const outcome = outcomes[at]!
      onBytes(changes[at]!.data?.byteLength ?? 0)
      if (outcome instanceof DpsError) onEnd(action, outcome)
      else {
        this.#record(action, outcome)
        onEnd(action)
      }
    }
  }

  /** Uploads a new or changed large file, and records the result in the tree. */
  async upload(action: SyncAction): Promise<void> {
    const { tree, remote, onBytes } = this.#components
    const { item } = action
    const replaced =
      item.remote?.kind === 'file' && action.type !== 'repair'
        ? remoteVersionOf(tree, item)
        : undefined
    let countedBytes = 0
    async function* counted(pieces: Pieces) {
      let offset = 0
      for await (const piece of pieces) {
        offset += piece.byteLength
        onBytes(Math.max(0, offset - countedBytes))
        countedBytes = Math.max(offset, countedBytes)
        yield piece
      }
    }
    const change = this.#changeOf(action)
    const { result, snapshot } = await this.#reading(action, (pieces, stamp) => {
      const later = laterThanScan(item, stamp)
      return remote.upload(
        later ? { ...change, mtimeMs: later.mtimeMs } : change,
        { pieces: counted(pieces), sizeBytes: stamp.sizeBytes, replaced },
        this.#changeOptions(),
      )
    })
    const [outcome] = this.#outcomesOf(result)
    if (outcome instanceof DpsError) throw outcome
    // No later scan would correct the tree, so treat this like an upload whose response was lost.
    if (action.type === 'create' && hasLeftAlready(tree, item, outcome!))
      throw concurrentChangeError()
    setSnapshot(tree, item, snapshot)
    // The cluster initially has no hash for a file that shares chunks with its previous version.
    tree.set(item, 'local', changed(item.local!, { cid: outcome!.cid }))
    this.#record(action, outcome!)
  }

  /**
   * Calls `use` with a consistent version of a local file. If the file grows during the read, the
   * stream fails and `use` is called once more with a snapshot.
   *
   * @returns the result of `use`, and in `snapshot` the version that was read, provided that `use`
   *   consumed the whole stream
   */
  async #reading<T>(
    { type, item }: SyncAction,
    use: (pieces: Pieces, stamp: Stamp) => Promise<T>,
  ): Promise<{ result: T; snapshot: Snapshot }> {
    const components = this.#components
    const { tree, local } = components
    const [path, stamp] = [tree.pathOf(item, 'local'), stampOf(item)]
    const known = type === 'repair' ? undefined : item.local!.content
    local.snapshots.delete(item.local!)
    let content: string | undefined
    // If the file has grown or has coarse timestamps, its content may be newer than both the scan
    // and a pattern that ignores it.
    const checkNotIgnored = async () => {
      if (await components.ignoreRules.ignoresNow(path)) throw concurrentChangeError()
    }
    async function* hashed(file: DiskFile) {
      const hash = known === undefined ? createHash('sha256') : undefined
      for await (const piece of (hash ? durablePiecesOf : piecesOf)(file, stamp.sizeBytes)) {
        hash?.update(piece)
        yield piece
      }
      await checkNotIgnored()
      content = known ?? hash!.digest('base64')
      if (type === 'repair') await expectContent(components, item, content)
    }
    try {
      const kept = item.local!.content === undefined ? local.stampToKeep(stamp) : stamp
      const result = await local.reading(path, stamp, (file) => use(hashed(file), stamp))
      return { result, snapshot: { stamp: kept, content: content! } }
    } catch (error) {
      const isCutShort = content === undefined && isOutdated(error) && type !== 'repair'
      if (!isCutShort || !local.isGrowing(path, stamp)) throw error
    }
    const snapshot = known
      ? { stamp, content: known }
      : await local.snapshot(path, stamp, this.#options)
    await checkNotIgnored()
    const result = await local.readingSnapshot(path, snapshot, (all) => use(all, snapshot.stamp))
    return { result, snapshot }
  }

  async #read(action: SyncAction): Promise<Uint8Array> {
    const { item } = action
    const bytesMax = item.local!.sizeBytes + GROWN_BYTES_MAX
    const { result, snapshot } = await this.#reading(action, async (pieces, { sizeBytes }) => {
      if (sizeBytes > bytesMax) throw concurrentChangeError()
      const all: Uint8Array[] = []
      for await (const piece of pieces) all.push(piece)
      return all.length === 1 ? all[0]! : Buffer.concat(all)
    })
    setSnapshot(this.#components.tree, item, snapshot)
    return result
  }

  #changeOf(action: SyncAction): RemoteChange {
    const { tree } = this.#components
    const { item } = action
    const { parent, name } = item.remote ?? item.local!
    const version = item.remote ? item.version : 0
    const at = {
      path: tree.pathAt(parent, name, 'remote'),
      parentId: parent.id,
      id: item.id,
      version,
    }
    if ('to' in action) {
      const to = tree.pathAt(action.to.parent, action.to.name, 'remote')
      return { kind: 'move', to, toParentId: action.to.parent.id, ...at }
    }
    if (action.type === 'remove') return { kind: 'remove', ...at }
    const { kind, content, mode, mtimeMs } = wantedEntry(action)
    if (kind === 'folder') return { kind: 'mkdir', mode, ...at }
    if (kind === 'symlink') return { kind, target: content!, ...at }
    return { kind: action.type === 'attributes' ? 'attributes' : 'file', mode, mtimeMs, ...at }
  }

  #changeOptions(): ChangeOptions {
    return { seen: this.#components.facts.seen!, ...this.#options }
  }

  #outcomesOf({ outcomes, position }: RemoteOutcomes): ChangeOutcome[] {
    const { facts } = this.#components
    facts.seen = later(facts.seen!, position)
    return outcomes
  }

  #record(action: SyncAction, { id, version }: Exclude<ChangeOutcome, DpsError>): void {
    const { tree } = this.#components
    const item = recordAction(tree, action)
    if (action.type === 'remove') return
    tree.setVersion(item, id, version)
    if (action.type === 'create' && item.folder) tree.setListed(item, version)
  }
}

/**
 * Checks whether a newly uploaded file has already been moved or removed, according to a scan that
 * ran after the upload.
 */
function hasLeftAlready(
  tree: SyncTree,
  { local }: SyncItem,
  { id, version }: { id: number; version: number },
): boolean {
  return tree.withId(id) !== undefined || local!.parent.folder!.listedVersion >= version
}

function later(a: ClusterPosition, b: ClusterPosition): ClusterPosition {
  return b.index > a.index ? b : a
}
