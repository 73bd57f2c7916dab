/**
 * What this computer ignores, and what it ignored until a change came from elsewhere.
 *
 * Before sync changes `.dpsignore` or moves a folder, the patterns that would lose their effect are saved as *former*
 * patterns. A new local entry that only they match is *exposed*, and the pair asks before it uploads one. They are kept
 * in the folder, so that they outlast the database of the pair. The patterns of this computer are saved there in
 * advance, because its settings can be lost or come back from a backup. Those that vanish with a disk are saved afterwards.
 */
import { type SyncItem, type SyncTree, withoutInterimNames } from '../plan/index.js'
import {
  type FolderSelection,
  IGNORE_FILE,
  isNegation,
  PathFilter,
  PatternList,
  patternOfPath,
  STATE_FOLDER,
} from './filter.js'
import type { LocalFolder } from './local-folder.js'

/** Lists of patterns with an empty line between them. A negation has an effect only within its list. */
export const FORMER_FILE = `${STATE_FOLDER}/ignored-before`

export interface Exposure {
  /** All exposed entries. */
  items: SyncItem[]
  /** The exposed entries, without those inside of others. */
  paths: string[]
  /** The former patterns that match them. */
  patterns: string[]
  /** Patterns for this computer with which they stay ignored. */
  keeping: string[]
}

export class IgnoreRules {
  filter: PathFilter
  readonly #local: LocalFolder
  readonly #selection: FolderSelection
  /** For a dry run: the texts that the two files would have. */
  readonly #pretended = new Map<string, string>()

  constructor(local: LocalFolder, selection: FolderSelection) {
    this.#local = local
    this.#selection = selection
    this.filter = new PathFilter('', selection)
  }

  /** @returns whether `.dpsignore` has changed @throws if it can't be read, or ignored files would be uploaded */
  async refresh(): Promise<boolean> {
    const patterns = await this.#text(IGNORE_FILE)
    if (patterns === this.filter.patterns) return false
    this.filter = new PathFilter(patterns, this.#selection)
    return true
  }

  /** Whether a file is ignored by the patterns that are on the disk now, which may be newer than the last scan. */
  async ignoresNow(path: string): Promise<boolean> {
    return (await this.#currentFilter()).isExcluded(path, false)
  }

  /** Call it before sync replaces, moves or removes `.dpsignore`. @param next its new text; '' if that is unknown */
  async beforePatternsChange(next: string): Promise<void> {
    await this.#save(await this.#formerAfter(next))
  }

  /** Call it before sync moves a folder. Its entries may leave the reach of a pattern or an unselected folder. */
  async beforeMove(from: string, to: string): Promise<void> {
    const { disk } = this.#local
    // The user may have added a pattern since the scan.
    const filter = await this.#currentFilter()
    const former = await this.#former()
    if (!filter.dependsOnFolders && former.length === 0) return
    const isKeptHere = (path: string, isFolder: boolean) =>
      filter.isExcluded(path, isFolder) || former.some((list) => list.match(path, isFolder))
    const patterns: string[] = []
    const endings = ['']
    for (const ending of endings) {
      const isFolder = disk.stat(from + ending)?.kind === 'folder'
      if (isKeptHere(to + ending, isFolder)) continue
      if (isKeptHere(from + ending, isFolder))
        patterns.push(patternOfPath(withoutInterimNames(to + ending)))
      else if (isFolder)
        for (const name of disk.names(from + ending)) endings.push(`${ending}/${name}`)
    }
    await this.#save([...former.map(({ lines }) => lines), patterns])
  }

  /** Undefined if no entry is exposed. */
  async exposure(tree: SyncTree): Promise<Exposure | undefined> {
    const former = await this.#former()
    if (former.length === 0) return undefined
    const exposed = new Map<SyncItem, string>()
    const [patterns, keeping] = [new Set<string>(), new Set<string>()]
    const isSelected = (folder: SyncItem) =>
      folder === tree.root || this.filter.isSelected(tree.pathOf(folder, 'local'))
    // A synced entry counts too if it has a new path: it may have been moved to an ignored place and edited there. On a
    // case-insensitive disk, an ignored `A` can also replace a synced `a`.
    const hasNewPath = (item: SyncItem): boolean => {
      if (item === tree.root) return false
      const { parent, name } = item.local!
      return parent !== item.base?.parent || name !== item.base.name || hasNewPath(parent)
    }
    const entries = [...tree.unsettled]
      .filter((item) => item.local && hasNewPath(item))
      .map((item) => ({ item, path: tree.pathOf(item, 'local'), isFolder: !!item.folder }))
      .filter(({ item }) => isSelected(item.folder ? item : item.local!.parent))
      .sort((a, b) => a.path.length - b.path.length)
    const isTop = (item: SyncItem) => !exposed.has(item.local!.parent)
    for (let list of former) {
      const hasNegation = list.lines.some(isNegation)
      // Several patterns may match one entry, and a list names only the last of them.
      for (let matching = new Set<string>(); ; matching = new Set()) {
        for (const { item, path, isFolder } of entries) {
          const pattern = list.match(path, isFolder)
          if (pattern === undefined) continue
          exposed.set(item, path)
          matching.add(pattern)
          patterns.add(pattern)
          if (isTop(item))
            keeping.add(hasNegation ? patternOfPath(withoutInterimNames(path)) : pattern)
        }
        if (matching.size === 0) break
        list = new PatternList(list.lines.filter((line) => !matching.has(line)))
      }
    }
    const paths = [...exposed].flatMap(([item, path]) => (isTop(item) ? path : [])).sort()
    return paths.length === 0
      ? undefined
      : { items: [...exposed.keys()], paths, patterns: [...patterns], keeping: [...keeping] }
  }

  /** Drops these former patterns, because the user allows the upload of what they match. */
  async release(patterns: readonly string[]): Promise<void> {
    await this.#save(await this.#formerWithout(patterns))
  }

  /**
   * Saves the patterns of this computer as former ones.
   *
   * @param before those of the last pass. The user has taken back the ones that are missing now
   */
  async saveOwnPatterns(before: readonly string[], isDryRun: boolean): Promise<void> {
    const lists = [...(await this.#formerWithout(before)), this.#selection.ignore ?? []]
    await this.#save(lists, isDryRun)
  }

  /** Saves the patterns that `.dpsignore` has lost as former ones. @param before its text until then */
  async saveLostPatterns(before: string, isDryRun: boolean): Promise<void> {
    await this.#save(await this.#formerAfter(this.filter.patterns, before), isDryRun)
  }

  /** Goes on as if sync had given `.dpsignore` this text, until {@link endDryRun}. */
  async pretend(next: string): Promise<void> {
    this.#pretended.set(FORMER_FILE, textOf(await this.#formerAfter(next)))
    this.#pretended.set(IGNORE_FILE, next)
  }

  endDryRun(): void {
    this.#pretended.clear()
  }

  async #currentFilter(): Promise<PathFilter> {
    const patterns = await this.#text(IGNORE_FILE)
    return patterns === this.filter.patterns
      ? this.filter
      : new PathFilter(patterns, this.#selection)
  }

  async #formerAfter(next: string, previous?: string): Promise<(readonly string[])[]> {
    const before = PatternList.parse(previous ?? (await this.#text(IGNORE_FILE))).lines
    const former = (await this.#former()).map(({ lines }) => lines)
    return [...former, weakenedLines(before, PatternList.parse(next).lines)]
  }

  async #formerWithout(patterns: readonly string[]): Promise<string[][]> {
    const dropped = new Set(patterns)
    return (await this.#former()).map(({ lines }) => lines.filter((line) => !dropped.has(line)))
  }

  async #former(): Promise<PatternList[]> {
    return (await this.#text(FORMER_FILE)).split('\n\n').filter(Boolean).map(PatternList.parse)
  }

  async #save(lists: readonly (readonly string[])[], isDryRun = false): Promise<void> {
    const text = textOf(lists)
    if (isDryRun) this.#pretended.set(FORMER_FILE, text)
    else if (text !== (await this.#text(FORMER_FILE))) await this.#local.setText(FORMER_FILE, text)
  }

  async #text(path: string): Promise<string> {
    return this.#pretended.get(path) ?? (await this.#local.text(path))
  }
}

/** A list that matches at least what `before` ignores and `after` doesn't. */
function weakenedLines(before: readonly string[], after: readonly string[]): readonly string[] {
  const isExtended = before.every((line, at) => line === after[at])
  if (isExtended && !after.slice(before.length).some(isNegation)) return []
  if (after.some(isNegation)) return before
  const kept = new Set(after)
  return before.filter((line) => !kept.has(line))
}

/** Joins the lists without negations, and drops repetitions. */
function textOf(lists: readonly (readonly string[])[]): string {
  const plain = new Set(lists.filter((lines) => !lines.some(isNegation)).flat())
  const all = [[...plain], ...lists.filter((lines) => lines.some(isNegation))]
  const texts = all.filter((lines) => !lines.every(isNegation)).map((lines) => lines.join('\n'))
  return [...new Set(texts)].join('\n\n')
}
