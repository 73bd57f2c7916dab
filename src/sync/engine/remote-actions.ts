/** Carries out the actions that change the cluster. Each names the version that it expects. */
import { createHash } from 'node:crypto'
import { DpsError } from '../../base/index.js'
import {
  changed,
  recordAction,
  type SyncAction,
  type SyncTree,
  wantedEntry,
} from '../plan/index.js'
import { expectContent, remoteVersionOf } from './local-actions.js'
import { type LocalFolder, piecesOf } from './local-folder.js'
import { stampOf } from './local-scan.js'
import type {
  ChangeOptions,
  ChangeOutcome,
  ClusterPosition,
  RemoteChange,
  RemoteOutcomes,
  SyncRemote,
} from './ports.js'
import type { PairFacts } from './state.js'

export interface RemoteActionsComponents {
  tree: SyncTree
  facts: PairFacts
  local: LocalFolder
  remote: Pick<SyncRemote, 'apply' | 'upload'>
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
        const change = this.#changeOf(action)
        if (change.kind === 'file') change.data = await this.#read(action)
        changes.push(change)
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
    const { tree, local, remote, onBytes } = this.#components
    const { item } = action
    const hash = createHash('sha256')
    const isRepair = action.type === 'repair'
    const replaced =
      item.remote?.kind === 'file' && !isRepair ? remoteVersionOf(tree, item) : undefined
    const applied = await local.reading(tree.pathOf(item, 'local'), stampOf(item), (file) => {
      async function* pieces() {
        for await (const piece of piecesOf(file)) {
          hash.update(piece)
          onBytes(piece.byteLength)
          yield piece
        }
        if (isRepair) expectContent(tree, item, hash.copy().digest('base64'))
      }
      return remote.upload(
        this.#changeOf(action),
        { pieces: pieces(), sizeBytes: item.local!.sizeBytes, replaced },
        this.#changeOptions(),
      )
    })
    const [outcome] = this.#outcomesOf(applied)
    if (outcome instanceof DpsError) throw outcome
    // A file that shares chunks with its former version has no hash in the cluster at first.
    tree.set(
      item,
      'local',
      changed(item.local!, { content: hash.digest('base64'), cid: outcome!.cid }),
    )
    this.#record(action, outcome!)
  }

  async #read({ type, item }: SyncAction): Promise<Uint8Array> {
    const { tree, local } = this.#components
    const stamp = stampOf(item)
    const bytes = await local.reading(tree.pathOf(item, 'local'), stamp, (file) =>
      file.read(0, stamp.sizeBytes),
    )
    const content = createHash('sha256').update(bytes).digest('base64')
    if (type === 'repair') expectContent(tree, item, content)
    if (content !== item.local!.content) tree.set(item, 'local', changed(item.local!, { content }))
    return bytes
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

function later(a: ClusterPosition, b: ClusterPosition): ClusterPosition {
  return b.index > a.index ? b : a
}
