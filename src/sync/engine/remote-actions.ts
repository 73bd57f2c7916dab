/** Carries out the actions that change the cluster. Each names the version that it expects. */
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
  changedMeanwhile,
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

/** A small file may have grown by this much since its batch was put together. The largest batch then still fits into a call. */
const GROWN_BYTES_MAX = 4 * 1024

export interface RemoteActionsComponents {
  tree: SyncTree
  facts: PairFacts
  local: LocalFolder
  ignoreRules: Pick<IgnoreRules, 'ignoresNow'>
  remote: Pick<SyncRemote, 'apply' | 'upload'>
  /** See `TransferScope`. Undefined unless the actions are for a large file. */
  inTurn: (() => Promise<void>) | undefined
  onBytes(bytes: number): void
}

export class RemoteActions {
  readonly #components: RemoteActionsComponents
  readonly #options: Omit<ChangeOptions, 'seen'>

  constructor(components: RemoteActionsComponents, options: Omit<ChangeOptions, 'seen'>) {
    this.#components = components
    this.#options = options
  }

  /**
   * Carries out actions without large files in one call.
   *
   * @param onEnd called for each action, with its error if it has failed
   * @throws if the call fails as a whole
   */
  async run(
    actions: readonly SyncAction[],
    onEnd: (action: SyncAction, error?: unknown) => void,
  ): Promise<void> {
    const { tree, remote, onBytes } = this.#components
    const sent: SyncAction[] = []
    const changes: RemoteChange[] = []
    for (const action of actions) {
      // Another move of this plan may have put the target there.
      if ('to' in action && tree.isInside(action.to.parent, action.item, 'remote')) continue
      try {
        const isFile = this.#changeOf(action).kind === 'file'
        // Reading may give the file a later time.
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

  /** Creates or updates a large file. */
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
    // No later scan would correct the tree. So this counts as an upload whose answer was lost.
    if (action.type === 'create' && hasLeftAlready(tree, item, outcome!)) throw changedMeanwhile()
    setSnapshot(tree, item, snapshot)
    // A file that shares chunks with its former version has no hash in the cluster at first.
    tree.set(item, 'local', changed(item.local!, { cid: outcome!.cid }))
    this.#record(action, outcome!)
  }

  /**
   * Calls `use` with the bytes that a file has had at one moment. If the file grows meanwhile, they end with an error,
   * and `use` is called once more.
   *
   * @returns `snapshot`: that state of the file, if `use` has read all bytes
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
    // The bytes may be newer than the scan and than a pattern that ignores them: the file has grown, or its times are coarse.
    const checkNotIgnored = async () => {
      if (await components.ignoreRules.ignoresNow(path)) throw changedMeanwhile()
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
      if (sizeBytes > bytesMax) throw changedMeanwhile()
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

/** Whether a scan has come after the upload of a new file, and has found it elsewhere, or missed it in its folder. */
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
