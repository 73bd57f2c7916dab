/**
 * Recognises the harmless removals made by `git gc`, `repack`, `prune` and `pack-refs`. The formats
 * are described in gitrepository-layout(5) and gitformat-pack(5). This code never runs git, because
 * git would obey the configuration in a synced repository.
 */
import { inflateSync } from 'node:zlib'
import { isSameContent, otherSide, type Side, type SyncItem, type SyncTree } from '../plan/index.js'
import type { PathFilter } from './filter.js'
import type { FileSamples } from './samples.js'

const LOOSE = /^objects\/([0-9a-f]{2})\/([0-9a-f]{38}|[0-9a-f]{62})$/
const PACK = /^objects\/pack\/pack-[0-9a-f]+\.(pack|idx|rev|bitmap|mtimes|promisor)$/
const IDS = /\b(?:[0-9a-f]{64}|[0-9a-f]{40})\b/g
const INDEX_SIGNATURE = 'ff744f6300000002'
/**
 * Offset of the object ids in a pack index, where they follow the signature and the fan-out table.
 */
const INDEX_IDS_OFFSET = 8 + 256 * 4
const INDEX_BYTES_PER_OBJECT = 28
/**
 * Read limits, in bytes, for all pack indexes of a repository combined and for each other file.
 * Larger files are not used as evidence that a removal is harmless.
 */
const INDEXES_BYTES_MAX = 128 * 1024 * 1024
const FILE_BYTES_MAX = 16 * 1024 * 1024

export interface GitComponents {
  tree: SyncTree
  filter: PathFilter
  samples: FileSamples
}

/**
 * The harmless removals in a repository, or `early` if they cannot be determined until its new
 * objects have been synced.
 */
type Housekeeping = ReadonlySet<SyncItem> | 'early'

/**
 * Groups the removed objects, packs and refs by git repository, and maps each one to its path
 * within the repository.
 */
export function removalsByRepository(tree: SyncTree, losses: readonly SyncItem[], side: Side) {
  const source = otherSide(side)
  const found = new Map<SyncItem, Map<SyncItem, string>>()
  const isRepository = (folder: SyncItem) =>
    ['HEAD', 'objects', 'refs'].every((name) => tree.child(folder, source, name))
  for (const item of losses) {
    if (item[source]) continue
    let { parent, name: path } = item[side]!
    for (; !isRepository(parent) && parent[side]; parent = parent[side]!.parent)
      path = `${parent[side]!.name}/${path}`
    if (!isRepository(parent) || !(LOOSE.test(path) || PACK.test(path) || path.startsWith('refs/')))
      continue
    found.set(parent, (found.get(parent) ?? new Map()).set(item, path))
  }
  return found
}

/**
 * Returns the weight of a lost item, in files, for detecting mass changes. A git pack index counts
 * once per object unless another pack replaces it. Any other item counts as one.
 */
export function weightOf(tree: SyncTree, item: SyncItem, side: Side): number {
  const { parent, name, sizeBytes } = item[side]!
  if (!/^pack-[0-9a-f]{40,}\.idx$/.test(name)) return 1
  const source = otherSide(side)
  const hasPack = tree.children(parent, source).some((each) => each[source]!.name.endsWith('.pack'))
  if (hasPack && !item[source]) return 1
  return Math.max(1, Math.floor((sizeBytes - INDEX_IDS_OFFSET) / INDEX_BYTES_PER_OBJECT))
}

/** A read-only view of a git repository on the side where files were removed. */
export class GitRepository {
  readonly #components: GitComponents
  readonly #folder: SyncItem
  readonly #source: Side
  /** Contents of the pack indexes, keyed by pack name. */
  readonly #indexes = new Map<string, Buffer>()

  constructor(components: GitComponents, folder: SyncItem, source: Side) {
    this.#components = components
    this.#folder = folder
    this.#source = source
  }

  /**
   * Determines which removals are git housekeeping that loses no data.
   * @param removals see {@link removalsByRepository}
   * @throws the same errors as `FileSamples`
   */
  async housekeeping(removals: ReadonlyMap<SyncItem, string>): Promise<Housekeeping> {
    if (this.#hasNewObjects()) return 'early'
    await this.#readIndexes()
    const packedRefs = await this.#text('packed-refs')
    const packedNames = new Set(packedRefs.split(/[ \n]/))
    const harmless = new Set<SyncItem>()
    let isWhole: boolean | undefined
    for (const [item, path] of removals) {
      const id = LOOSE.exec(path)?.slice(1).join('')
      if (id ? this.#isPacked(id) : packedNames.has(path)) harmless.add(item)
      else if (id || (PACK.test(path) && this.#indexes.size > 0)) {
        isWhole ??= await this.#isWhole(packedRefs)
        if (isWhole) harmless.add(item)
      }
    }
    return harmless
  }

  #hasNewObjects(): boolean {
    const { tree, filter } = this.#components
    const prefix =
      this.#folder === tree.root ? 0 : tree.pathOf(this.#folder, this.#source).length + 1
    return this.#filesIn('objects').some((item) => {
      if (item.base) return false
      const path = tree.pathOf(item, this.#source)
      const isObject = LOOSE.test(path.slice(prefix)) || PACK.test(path.slice(prefix))
      return isObject && !filter.isExcluded(path, false)
    })
  }

  /**
   * Loads the indexes of the packs that are synced on both sides and end with the checksum recorded
   * in their index.
   */
  async #readIndexes(): Promise<void> {
    const { samples } = this.#components
    let leftBytes = INDEXES_BYTES_MAX
    for (const item of this.#filesIn('objects/pack')) {
      const { name, sizeBytes } = item[this.#source]!
      const pack = name.endsWith('.idx') && this.#at(`objects/pack/${name.slice(0, -3)}pack`)
      if (!pack || !isSynced(pack) || !isSynced(item) || sizeBytes > leftBytes) continue
      leftBytes -= sizeBytes
      const index = await samples.localRange(item, 0, sizeBytes)
      const end = await samples.localRange(pack, Math.max(0, pack.local!.sizeBytes - 20), 20)
      if (!index || index.length < INDEX_IDS_OFFSET || end?.length !== 20) continue
      if (index.toString('hex', 0, 8) === INDEX_SIGNATURE && index.subarray(-64).includes(end))
        this.#indexes.set(pack[this.#source]!.name, index)
    }
  }

  #isPacked(hex: string): boolean {
    const id = Buffer.from(hex, 'hex')
    return [...this.#indexes.values()].some((index) => {
      const offsetAfter = (byte: number) =>
        INDEX_IDS_OFFSET + (byte < 0 ? 0 : index.readUInt32BE(8 + 4 * byte)) * id.length
      return index.subarray(offsetAfter(id[0]! - 1), offsetAfter(id[0]!)).includes(id)
    })
  }

  /**
   * Checks that every object reachable from the refs is present. Links are followed only from loose
   * objects.
   */
  async #isWhole(packedRefs: string): Promise<boolean> {
    const head = await this.#text('HEAD')
    const branch = /^ref: (\S+)\n$/.exec(head)?.[1]
    if (branch && !this.#at(branch) && !packedRefs.includes(` ${branch}\n`)) return false
    const refs = [head]
    for (const item of this.#filesIn('refs'))
      refs.push((await this.#bytes(item))?.toString('latin1') ?? '')
    if (!refs.every((text) => /^(ref: \S+|[0-9a-f]{40,64})\n$/.test(text))) return false
    // Maps each required id to whether its object can reference other objects.
    const needed = new Map(
      [...refs, packedRefs]
        .join(' ')
        .match(IDS)
        ?.map((id) => [id, true]),
    )
    const isRepacked = await this.#isRepacked()
    for (const [id, hasLinks] of needed) {
      if ((isRepacked || !hasLinks) && this.#isPacked(id)) continue
      const item = this.#at(`objects/${id.slice(0, 2)}/${id.slice(2)}`)
      if (!item || !isSynced(item)) return false
      const links = hasLinks ? linksOf(await this.#bytes(item), id.length / 2) : []
      if (links === undefined) return false
      for (const [link, mayLink] of links) needed.set(link, mayLink)
    }
    return true
  }

  /**
   * Checks whether the repository's packs are exactly the ones written by `git repack`, which do
   * not depend on loose objects. A pack from a fetch may depend on any object.
   */
  async #isRepacked(): Promise<boolean> {
    const listed = (await this.#text('objects/info/packs')).match(/pack-\w+\.pack/g) ?? []
    return listed.length === this.#indexes.size && listed.every((name) => this.#indexes.has(name))
  }

  #at(path: string): SyncItem | undefined {
    const { tree } = this.#components
    return path
      .split('/')
      .reduce<SyncItem | undefined>(
        (at, name) => at && tree.child(at, this.#source, name),
        this.#folder,
      )
  }

  #filesIn(path: string): SyncItem[] {
    const top = this.#at(path)
    return top
      ? this.#components.tree.subtree(top, this.#source).filter((each) => !each.folder)
      : []
  }

  async #bytes(item: SyncItem | undefined): Promise<Buffer | undefined> {
    if (!item || item[this.#source]!.sizeBytes > FILE_BYTES_MAX) return undefined
    return await this.#components.samples.of(item, this.#source, FILE_BYTES_MAX)
  }

  async #text(path: string): Promise<string> {
    return (await this.#bytes(this.#at(path)))?.toString('latin1') ?? ''
  }
}

function isSynced({ local, remote }: SyncItem): boolean {
  return local !== undefined && remote !== undefined && isSameContent(local, remote)
}

/**
 * Returns the ids referenced by a loose git object, each with a flag that says whether it can
 * reference further objects. Returns undefined if the object is corrupt.
 */
function linksOf(stored: Buffer | undefined, idBytes: number): [string, boolean][] | undefined {
  let object: string
  try {
    const options = { maxOutputLength: FILE_BYTES_MAX }
    object = inflateSync(stored ?? '', options).toString('latin1')
  } catch {
    return undefined
  }
  const body = object.slice(object.indexOf('\0') + 1)
  if (object.startsWith('blob ')) return []
  if (!object.startsWith('tree ')) {
    const lines = body.split('\n\n', 1)[0]!.matchAll(/^(?:tree|parent|object) ([0-9a-f]+)$/gm)
    return [...lines].map(([, id]) => [id!, true])
  }
  const entries = body.matchAll(new RegExp(`(\\d{1,6}) [^\\0]*\\0([^]{${idBytes}})`, 'gy'))
  // The commit of a submodule is in another repository.
  return [...entries]
    .filter(([, mode]) => mode !== '160000')
    .map(([, mode, id]) => [Buffer.from(id!, 'latin1').toString('hex'), mode === '40000'])
}
