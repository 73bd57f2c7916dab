/** Scans the remote folder for changes. Only folders whose version has changed are listed. */
import { type AbortOptions, forEachConcurrently } from '../../base/index.js'
import { newEntry, type SyncEntry, type SyncItem, type SyncTree } from '../plan/index.js'
import { drain } from './drain.js'
import type { PathFilter } from './filter.js'
import { isOutdated } from './local-folder.js'
import type { RemoteEntry, RemoteVersion, SyncRemote } from './ports.js'

const LISTINGS_AT_ONCE = 8

export interface RemoteScanComponents {
  tree: SyncTree
  remote: Pick<SyncRemote, 'list'>
  filter: PathFilter
}

interface WantedFolder extends RemoteVersion {
  /** Number of children of the folder. Known only if its parent was just listed. */
  entries?: number
}

interface Listing {
  folder: RemoteVersion
  entries: RemoteEntry[]
  /**
   * Whether the listing is complete. If false, it contains only the changed entries, and no entry
   * was removed.
   */
  isWhole: boolean
}

/**
 * A single scan of the remote folder. `collect` does not change the tree, so the caller can verify
 * the cluster before committing the result with `apply`.
 *
 * The listings are taken at different times. Each folder is recorded with the version that it had
 * before it was listed, so the next scan finds anything that this one missed.
 */
export class RemoteScan {
  /**
   * False if a folder moved during the scan, in which case a missing item may be in that folder.
   */
  isComplete = true
  readonly #components: RemoteScanComponents
  readonly #options: AbortOptions
  /** The listings collected so far, parents before children. */
  readonly #listings: Listing[] = []
  readonly #asked = new Set<number>()

  constructor(components: RemoteScanComponents, options: AbortOptions) {
    this.#components = components
    this.#options = options
  }

  /** Whether the scan has collected no listings. */
  get isEmpty(): boolean {
    return this.#listings.length === 0
  }

  /**
   * Lists every remote folder whose version differs from the one last listed. Call {@link apply} to
   * commit the result.
   */
  async collect(root: RemoteEntry): Promise<void> {
    const { tree } = this.#components
    const { id, version, entries } = root
    if (version !== tree.root.folder!.listedVersion)
      await this.#descend([{ path: '', id, version, entries }])
    const left = [...tree.unlisted].filter((item) => item !== tree.root)
    const folders = left.map((item) => ({
      path: tree.pathOf(item, 'remote'),
      id: item.id,
      version: item.version,
    }))
    await this.#descend(folders.filter((each) => this.#isWanted(each)))
  }

  /**
   * Checks whether `apply` would move, remove or replace the item, or give its name to another
   * item.
   */
  changes(item: SyncItem): boolean {
    const { parent, name } = (item.remote ?? item.local)!
    const id = item.remote && item.id
    return this.#listings.some(({ folder, entries, isWhole }) => {
      const isParent = folder.id === parent.id
      const entry = entries.find((each) => each.id === id || (isParent && each.name === name))
      if (entry === undefined) return isParent && isWhole && id !== undefined
      const isInPlace = isParent && entry.id === id && entry.name === name
      return !isInPlace || (!item.folder && entry.version !== item.version)
    })
  }

  #isWanted({ path, id, version }: RemoteVersion): boolean {
    const { tree, filter } = this.#components
    const item = tree.withId(id)
    if (this.#asked.has(id) || item?.folder?.listedVersion === version) return false
    return item?.local !== undefined || !filter.isExcluded(path, true)
  }

  async #descend(first: WantedFolder[]): Promise<void> {
    for (let level = first; level.length > 0; ) {
      for (const { id } of level) this.#asked.add(id)
      const next: WantedFolder[] = []
      await forEachConcurrently(LISTINGS_AT_ONCE, level, async (folder) => {
        for (const { kind, name, id, version, entries } of await this.#list(folder)) {
          if (kind !== 'folder') continue
          const child = {
            path: folder.path === '' ? name : `${folder.path}/${name}`,
            id,
            version,
            entries,
          }
          if (this.#isWanted(child)) next.push(child)
        }
      })
      level = next
    }
  }

  async #list(folder: WantedFolder): Promise<RemoteEntry[]> {
    const { tree, remote } = this.#components
    const known = (folder.path === '' ? tree.root : tree.withId(folder.id))?.folder
    const since = folder.entries === undefined ? 0 : (known?.listedVersion ?? 0)
    try {
      let entries = await remote.list(folder, since, this.#options)
      let isWhole = since === 0
      if (!isWhole) {
        const added = entries.filter(({ id }) => tree.withId(id)?.remote?.parent.folder !== known)
        isWhole = known!.remoteCount + added.length !== folder.entries
        if (isWhole) entries = await remote.list(folder, 0, this.#options)
      }
      this.#listings.push({ folder, entries, isWhole })
      return entries
    } catch (error) {
      if (!isOutdated(error)) throw error
      this.isComplete = false
      return []
    }
  }

  /**
   * Commits the scan by moving, adding and dropping items in the tree. This consumes the listings.
   */
  apply(root: RemoteEntry): void {
    const { tree } = this.#components
    tree.setVersion(tree.root, root.id, root.version)
    const known = this.#unlink()
    const placed = new Set<SyncItem>()
    for (const { folder, entries } of drain(this.#listings)) {
      const parent = known.get(folder.id)?.item ?? tree.withId(folder.id)
      if (parent === undefined || !tree.isInside(parent, tree.root, 'remote')) {
        this.isComplete = false
        continue
      }
      let hasAll = true
      for (const entry of drain(entries)) {
        const {
          item = tree.withId(entry.id) ?? tree.newItem(entry.kind === 'folder'),
          before = item.remote,
        } = known.get(entry.id) ?? {}
        // The item moved between two listings. This folder stays unlisted, and the next scan
        // determines where the item is.
        if (placed.has(item)) hasAll = false
        if (placed.has(item) || (item.remote && item.version === entry.version)) continue
        placed.add(item)
        tree.set(item, 'remote', entryOf(entry, parent, before ?? item.base))
        tree.setVersion(item, entry.id, entry.version)
      }
      tree.setListed(parent, hasAll ? folder.version : 0)
    }
    for (const { item } of known.values()) if (!item.remote) tree.drop(item, 'remote')
  }

  /**
   * Detaches the items that are no longer at their recorded location from their folders.
   * @returns those items with their previous entries, keyed by id
   */
  #unlink(): Map<number, { item: SyncItem; before: SyncEntry }> {
    const { tree } = this.#components
    const items = new Set<SyncItem>()
    for (const { folder, entries, isWhole } of this.#listings) {
      const parent = tree.withId(folder.id)
      const missing = new Set(parent && isWhole ? tree.children(parent, 'remote') : [])
      for (const { id, name } of entries) {
        const [item, holder] = [tree.withId(id), parent && tree.child(parent, 'remote', name)]
        if (item && item === holder) missing.delete(item)
        else for (const each of [item, holder]) if (each?.remote) items.add(each)
      }
      for (const item of missing) items.add(item)
    }
    const known = new Map([...items].map((item) => [item.id, { item, before: item.remote! }]))
    for (const item of items) tree.set(item, 'remote', undefined)
    return known
  }
}

function entryOf(entry: RemoteEntry, parent: SyncItem, before: SyncEntry | undefined): SyncEntry {
  const { name, kind, cid, sizeBytes, mode, mtimeMs } = entry
  const isFile = kind === 'file'
  return newEntry({
    parent,
    name,
    kind,
    // This device may have computed a hash that the cluster does not know.
    content: entry.content ?? (before?.cid === cid ? before.content : cid),
    cid: entry.content === undefined ? cid : undefined,
    sizeBytes: isFile ? sizeBytes : 0,
    mode,
    mtimeMs: isFile ? mtimeMs : 0,
  })
}
