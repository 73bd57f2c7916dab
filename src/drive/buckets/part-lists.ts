/**
 * Lists the parts of unfinished uploads. Those of a few large uploads are kept in memory, because reading 10,000 parts
 * takes a fifth of a second. That would delay the end of the upload.
 */
import type { AbortOptions } from '../../base/index.js'
import { cidOfBytes, type WholeFile } from '../../content/index.js'
import {
  changedNames,
  type DirectoryId,
  type EntryInfo,
  entryIn,
  listEntries,
  type Metadata,
  type View,
} from '../../metadata/index.js'
import { type ListedObject, listedObject } from './entries.js'

/** An upload with fewer parts is read each time. */
export const KEPT_PARTS_MIN = 100
/** Each list takes up to 10 MB. Further uploads are read each time. */
const LISTS_MAX = 8
/** A list that nobody has asked for is dropped after this time, because its upload may have been given up. */
const IDLE_MS = 10 * 60_000

export interface UploadedPart extends Omit<ListedObject, 'fileId'>, WholeFile {
  number: number
}

/** The parts by their numbers, with gaps. */
type Parts = (UploadedPart | undefined)[]

interface KeptList {
  parts: Promise<Parts>
  /** Names of entries that have changed since they were read. */
  changed: Set<string>
  timer: NodeJS.Timeout
}

export class PartLists {
  readonly #lists = new Map<DirectoryId, KeptList>()
  readonly #metadata: Pick<Metadata, 'onApplied'>
  #stopListening: (() => void) | undefined

  constructor(metadata: Pick<Metadata, 'onApplied'>) {
    this.#metadata = metadata
  }

  /** Returns the parts in the order of their numbers. @param folder that of the upload */
  async read(view: View, folder: EntryInfo, options: AbortOptions = {}): Promise<UploadedPart[]> {
    const { directoryId: id, entries = 0 } = folder
    if (id === undefined) return []
    const mayKeep = entries >= KEPT_PARTS_MIN && this.#lists.size < LISTS_MAX
    const list = this.#lists.get(id) ?? (mayKeep ? this.#keep(view, id) : undefined)
    const parts = await (list?.parts ?? readParts(view, id, options))
    if (list !== undefined) {
      // Changes were no longer noted for a list that was dropped meanwhile.
      if (this.#lists.get(id) !== list) return this.read(view, folder, options)
      list.timer.refresh()
      for (const name of list.changed) setPart(parts, name, entryIn(view, id, name))
      list.changed.clear()
    }
    return parts.filter((part) => part !== undefined)
  }

  /** Frees the memory for the upload with this folder. */
  drop(id: DirectoryId): void {
    clearTimeout(this.#lists.get(id)?.timer)
    this.#lists.delete(id)
    if (this.#lists.size > 0) return
    this.#stopListening?.()
    this.#stopListening = undefined
  }

  #keep(view: View, id: DirectoryId): KeptList {
    this.#stopListening ??= this.#metadata.onApplied((keys) => {
      for (const [each, { changed }] of this.#lists) {
        if (keys === 'all') this.drop(each)
        else for (const name of changedNames(keys, each)) changed.add(name)
      }
    })
    const timer = setTimeout(() => this.drop(id), IDLE_MS).unref()
    const list = { parts: readParts(view, id), changed: new Set<string>(), timer }
    list.parts.catch(() => this.drop(id))
    this.#lists.set(id, list)
    return list
  }
}

async function readParts(view: View, id: DirectoryId, options: AbortOptions = {}): Promise<Parts> {
  const parts: Parts = []
  for await (const page of listEntries(view, id, options)) {
    for (const info of page) setPart(parts, info.name, info)
  }
  return parts
}

/** Entries whose name is no number aren't parts. */
function setPart(parts: Parts, name: string, info: EntryInfo | undefined): void {
  if (!/^\d{5}$/.test(name)) return
  const number = Number(name)
  if (info === undefined) parts[number] = undefined
  else {
    const { fileId, sizeBytes, modifiedMs, version, details } = listedObject(info)
    parts[number] = { number, cid: cidOfBytes(fileId), sizeBytes, modifiedMs, version, details }
  }
}
