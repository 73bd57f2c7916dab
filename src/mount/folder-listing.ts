/** Lists an open folder page by page, so that even very large folders need little memory. */
import { hasNewFiles, type Inode, isRemoved, ROOT_INO } from './inodes.js'
import type { ListedEntry, ListedPage } from './metadata-cache.js'
import { FILE_TYPE } from './protocol/numbers.js'
import { encodeDirent } from './protocol/replies.js'
import { factsOf, modeOf, type Tree } from './tree.js'

const PAGE_ENTRIES = 2000
/**
 * Number of inodes above which listings return only names, leaving the kernel to request the
 * attributes it needs. Otherwise, listing a million files would fill the memory with their inodes.
 */
const INODES_MAX = 200_000

export interface FolderListingInit {
  tree: Tree
  folder: Inode
  /** Returns the next `limit` entries after the name `after`, or fewer at the end of the folder. */
  load(after: string, limit: number): Promise<readonly ListedEntry[]>
  /** If true, only names are returned, and the kernel looks up attributes as needed. */
  onlyNames?: boolean
}

/**
 * The cursor of one open folder. Serves `readdir` and `readdirplus` requests from pages that it
 * loads on demand.
 */
export class FolderListing {
  readonly #init: FolderListingInit
  /** The start of each page seen so far, because a program may seek back to an earlier offset. */
  readonly #pages = [{ start: 0, after: '' }]
  #page = 0
  #entries: readonly ListedEntry[] | undefined
  #ahead: { after: string; page: Promise<readonly ListedEntry[]> } | undefined

  constructor(init: FolderListingInit) {
    this.#init = init
  }

  /**
   * Encodes as many entries after `offset` as fit into `size` bytes. With `plus`, uses the
   * `readdirplus` format.
   */
  async read(offset: number, size: number, plus: boolean): Promise<Buffer[]> {
    const { folder } = this.#init
    const answer: Buffer[] = []
    let room = size
    const add = (bytes: Buffer | undefined) => {
      if (bytes === undefined) return false
      answer.push(bytes)
      room -= bytes.byteLength
      return true
    }
    let at = offset
    for (; at < 2; at++) {
      const ino = at === 0 ? folder.ino : (folder.parent?.ino ?? ROOT_INO)
      const name = at === 0 ? '.' : '..'
      const dots = { name, ino, mode: FILE_TYPE.directory, offset: at + 1 }
      if (!add(encodeDirent(dots, plus ? NOTHING : undefined, room))) return answer
    }
    for (; ; at++) {
      const entry = this.#loadedAt(at - 2) ?? (await this.#entryAt(at - 2))
      if (entry === undefined) return answer
      if (!add(this.#encode(entry, { offset: at + 1, room, plus }))) return answer
    }
  }

  #encode(
    { name, facts, requestedMs = 0 }: ListedEntry,
    { offset, room, plus }: { offset: number; room: number; plus: boolean },
  ): Buffer | undefined {
    const { tree, folder, onlyNames = false } = this.#init
    const { inodes } = tree
    const isGiven = plus && !onlyNames && inodes.size < INODES_MAX
    const known = isGiven ? tree.put(folder, name, facts, requestedMs) : inodes.child(folder, name)
    const plain = { name, ino: known?.ino ?? offset, mode: modeOf(facts), offset }
    const given = known !== undefined && isGiven ? tree.entryAnswer(known) : NOTHING
    const bytes = encodeDirent(plain, plus ? given : undefined, room)
    if (bytes !== undefined && isGiven && known !== undefined) known.lookups++
    return bytes
  }

  /**
   * Loads the page after the name `after`, and prefetches the next page while the kernel reads this
   * one.
   */
  async #load(after: string): Promise<readonly ListedEntry[]> {
    const { load } = this.#init
    const ahead = this.#ahead?.after === after ? this.#ahead.page : load(after, PAGE_ENTRIES)
    const entries = await ahead
    this.#ahead = undefined
    if (entries.length === PAGE_ENTRIES) {
      const { name } = entries.at(-1)!
      const page = load(name, PAGE_ENTRIES)
      page.catch(() => {})
      this.#ahead = { after: name, page }
    }
    return entries
  }

  #loadedAt(index: number): ListedEntry | undefined {
    return this.#entries?.[index - this.#pages[this.#page]!.start]
  }

  async #entryAt(index: number): Promise<ListedEntry | undefined> {
    for (;;) {
      const { start, after } = this.#pages[this.#page]!
      if (index < start) {
        this.#page--
        this.#entries = undefined
        continue
      }
      this.#entries ??= await this.#load(after)
      const entry = this.#entries[index - start]
      // Only the last page has a different length: it is shorter, or longer because of this mount's
      // uncommitted files.
      const isLast = this.#entries.length !== PAGE_ENTRIES
      if (entry !== undefined || isLast) return entry
      this.#page++
      const next = { start: start + PAGE_ENTRIES, after: this.#entries.at(-1)!.name }
      this.#pages[this.#page] ??= next
      this.#entries = undefined
    }
  }
}

/**
 * Returns a function that loads a folder's entries page by page, including new files that are not
 * committed yet.
 *
 * @param thread the ID of the thread that lists the folder
 */
export function folderLoader(tree: Tree, folder: Inode, thread = 0): FolderListingInit['load'] {
  const isNew = ({ edited, facts }: Inode) => edited !== undefined && facts.version === 0
  const uncommitted = new Map([...(folder.children ?? [])].filter(([, inode]) => isNew(inode)))
  /**
   * Name of the last uncommitted file returned. Those files come last regardless of their names,
   * and may fill the last page exactly.
   */
  let lastNew: string | undefined
  return async (after, limit) => {
    if (after === lastNew) return []
    const cached = () => (isRemoved(folder) ? undefined : tree.cache.page(folder, after))
    let page = await tree.fromCache(cached, thread, { isOwnCheck: true })
    if (page === undefined) {
      // The commit of a new file adds it to the node's listing before the feed says so.
      const isSettled = !hasNewFiles(folder)
      page = await loadPage(tree, folder, after, limit)
      if (isSettled) tree.cache.addPage(folder, after, page)
    }
    const listed = [...page.entries]
    for (const { name } of listed) uncommitted.delete(name)
    if (listed.length === limit) return listed
    for (const [name, { facts }] of uncommitted) {
      if (!folder.children?.has(name)) continue
      listed.push({ name, facts })
      lastNew = name
    }
    return listed
  }
}

async function loadPage(
  tree: Tree,
  folder: Inode,
  after: string,
  limit: number,
): Promise<ListedPage> {
  const at = folder.height
  const request = { path: tree.pathOf(folder), after, limit, at, stale: at > 0 }
  return await tree.link.call(async ({ namespace }, options) => {
    const requestedMs = performance.now()
    const entries: ListedEntry[] = []
    for await (const page of namespace.listPath(request, options)) {
      for (const entry of page.entries)
        entries.push({ name: entry.name, facts: factsOf(entry), requestedMs })
    }
    return { entries, requestedMs }
  })
}

/** An empty `readdirplus` entry, which tells the kernel to look the name up itself. */
const NOTHING = { node: 0, attributes: undefined, ttlMs: 0 }
