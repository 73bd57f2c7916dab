/**
 * Recognises the removals of `git gc`, `repack`, `prune` and `pack-refs`, which lose nothing. The formats are those of
 * gitrepository-layout(5) and gitformat-pack(5). It never runs git, which would obey the settings in a synced repository.
 */
import { inflateSync } from 'node:zlib'
import { isSameContent, otherSide, type Side, type SyncItem, type SyncTree } from '../plan/index.js'
import type { PathFilter } from './filter.js'
import type { FileSamples } from './samples.js'

const LOOSE = /^objects\/([0-9a-f]{2})\/([0-9a-f]{38}|[0-9a-f]{62})$/
const PACK = /^objects\/pack\/pack-[0-9a-f]+\.(pack|idx|rev|bitmap|mtimes|promisor)$/
const IDS = /\b(?:[0-9a-f]{64}|[0-9a-f]{40})\b/g
const INDEX_SIGNATURE = 'ff744f6300000002'
/** The ids in the index of a pack follow its signature and a fan-out table. */
const INDEX_IDS_OFFSET = 8 + 256 * 4
const INDEX_BYTES_PER_OBJECT = 28
/** For all indexes of a repository together, and for each other file. With larger ones, nothing is proven. */
const INDEXES_BYTES_MAX = 128 * 1024 * 1024
const FILE_BYTES_MAX = 16 * 1024 * 1024

export interface GitComponents {
  tree: SyncTree
  filter: PathFilter
  samples: FileSamples
}

/** The removals in a repository that lose nothing. `early`: that is unknown until its new objects have travelled. */
type Housekeeping = ReadonlySet<SyncItem> | 'early'

/** The files of the repositories that have lost some, with their paths in them. */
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

/** How many files a loss counts for. A pack that no other one replaces counts for each of its objects. */
export function weightOf(tree: SyncTree, item: SyncItem, side: Side): number {
  const { parent, name, sizeBytes } = item[side]!
  if (!/^pack-[0-9a-f]{40,}\.idx$/.test(name)) return 1
  const source = otherSide(side)
  const hasPack = tree.children(parent, source).some((each) => each[source]!.name.endsWith('.pack'))
  if (hasPack && !item[source]) return 1
  return Math.max(1, Math.floor((sizeBytes - INDEX_IDS_OFFSET) / INDEX_BYTES_PER_OBJECT))
}

/** A repository as it is on the side where files were removed. */
export class GitRepository {
  readonly #components: GitComponents
  readonly #folder: SyncItem
  readonly #source: Side
  /** By the name of the pack. */
  readonly #indexes = new Map<string, Buffer>()

  constructor(components: GitComponents, folder: SyncItem, source: Side) {
    this.#components = components
    this.#folder = folder
    this.#source = source
  }

  /** @param removals see {@link removalsByRepository} @throws like `FileSamples` */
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

  /** Only of packs that both sides have, and that end with the checksum in their index. */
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

  /** Whether each object is there that the refs need. It follows only loose ones. */
  async #isWhole(packedRefs: string): Promise<boolean> {
    const head = await this.#text('HEAD')
    const branch = /^ref: (\S+)\n$/.exec(head)?.[1]
    if (branch && !this.#at(branch) && !packedRefs.includes(` ${branch}\n`)) return false
    const refs = [head]
    for (const item of this.#filesIn('refs'))
      refs.push((await this.#bytes(item))?.toString('latin1') ?? '')
    if (!refs.every((text) => /^(ref: \S+|[0-9a-f]{40,64})\n$/.test(text))) return false
    // Each id, and whether its object may name others.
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

  /** Whether the packs are those that `git repack` has left, which need no loose object. One from a fetch may need any. */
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

/** The ids that a loose object names, each with whether that one may name others. Undefined if it is damaged. */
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
