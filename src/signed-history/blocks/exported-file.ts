/** Reads and verifies an exported history offline, without a running node or cluster. */
import { closeSync, openSync, readSync } from 'node:fs'
import { open } from 'node:fs/promises'
import {
  DpsError,
  FORMAT,
  refuseNewerData,
  toDpsError,
  unsupportedFormatError,
} from '../../base/index.js'
import { type PageName, pageName } from '../tree/page.js'
import type { PageSource } from '../tree/pages.js'
import { type Block, parseBlock } from './block.js'
import type { HistoryKeys } from './encryption.js'
import { formatOfExport, parseExportItem } from './export.js'
import { parseNote } from './note.js'
import { type ChainFault, type ChainSummary, checkChain } from './verify.js'

/**
 * Maximum length of a line, in bytes, which bounds memory use. The longest valid line contains a 64
 * KiB page.
 */
const LINE_BYTES_MAX = 2 ** 20
const READ_BYTES = 2 ** 20

interface Place {
  offset: number
  length: number
}

/** An open history export file. The caller must close it. */
export class ExportedHistory {
  /** All blocks as signed notes, oldest first. */
  readonly notes: readonly string[]
  /** Id of the key that the file is encrypted with, or undefined if it is not encrypted. */
  readonly keyId: string | undefined
  /**
   * Id of a key that the file needs but that is not available. If set, the blocks can be read but
   * their states cannot.
   */
  readonly unknownKey: string | undefined
  /** Heights of the blocks whose states are included in the file. */
  readonly states: ReadonlySet<number>
  readonly pages: PageSource
  readonly #pages: FilePages

  /**
   * Opens an exported history and indexes its pages.
   *
   * @param keys used to decrypt the file if it is encrypted
   * @throws INVALID_ARGUMENT if the file is not an exported history
   * @throws DATA_LOSS if a line is corrupt or the file is truncated
   * @throws FAILED_PRECONDITION if the file has an unsupported format version
   */
  static async open(path: string, keys?: HistoryKeys): Promise<ExportedHistory> {
    const scanned = await scan(path, keys)
    return new ExportedHistory(scanned, new FilePages(path, scanned.places, keys))
  }

  private constructor(scan: Scan, pages: FilePages) {
    const { notes, states, keyId, unknownKey } = scan
    this.keyId = keyId
    this.notes = notes
    this.states = unknownKey === undefined ? states : new Set()
    this.unknownKey = unknownKey
    this.#pages = pages
    this.pages = pages
  }

  /**
   * Returns the block at the given height.
   *
   * @param height starts at 1
   * @throws INVALID_ARGUMENT if the block is corrupt or doesn't exist
   */
  blockAt(height: number): Block {
    return parseBlock(parseNote(this.notes[height - 1] ?? '').text)
  }

  /** Closes the file. Pages can no longer be read afterwards. */
  close(): void {
    this.#pages.close()
  }
}

/**
 * Verifies the blocks of a saved history, along with any states that it includes. See
 * {@link checkChain}.
 */
export function checkSaved({
  notes,
  states,
  pages,
}: Pick<ExportedHistory, 'notes' | 'states' | 'pages'>): Generator<
  ChainFault | undefined,
  ChainSummary,
  undefined
> {
  return checkChain(notes, ({ height, root }) => (states.has(height) ? { pages, root } : undefined))
}

/**
 * Verifies an exported history. Yields each fault and returns a summary.
 *
 * @throws the errors of {@link ExportedHistory.open}
 */
export async function* checkFile(
  path: string,
  keys?: HistoryKeys,
): AsyncGenerator<ChainFault, ChainSummary, undefined> {
  const history = await ExportedHistory.open(path, keys)
  try {
    const steps = checkSaved(history)
    for (;;) {
      const { done, value } = steps.next()
      if (done) return { ...value, unknownKey: history.unknownKey }
      if (value !== undefined) yield value
    }
  } finally {
    history.close()
  }
}

interface Scan {
  notes: string[]
  states: Set<number>
  /** Location of each page's line in the file, keyed by the page's hash. */
  places: Map<PageName, Place>
  keyId: string | undefined
  unknownKey: string | undefined
}

/**
 * Scans an exported history in a single pass. It records only the locations of pages, because the
 * pages may not all fit in memory.
 */
async function scan(path: string, keys: HistoryKeys | undefined): Promise<Scan> {
  const notes: string[] = []
  const states = new Set<number>()
  const places = new Map<PageName, Place>()
  let number = 0
  let isComplete = false
  let pages = 0
  let keyId: string | undefined
  let unknownKey: string | undefined
  const plain = (bytes: Uint8Array, key: string | undefined, line: number) => {
    keyId ??= key
    if (key !== undefined && keys?.find(key) === undefined) {
      unknownKey = key
      return undefined
    }
    try {
      return key === undefined ? bytes : keys!.decrypt(bytes)
    } catch (error) {
      throw corrupt(line, toDpsError(error).message)
    }
  }
  for await (const { text, offset, length } of linesOf(path)) {
    number++
    const item = parsed(text, number)
    if ('format' in item !== (number === 1) || isComplete)
      throw corrupt(number, 'it is out of order')
    if ('format' in item) refuseNewerData('this exported history', item.level)
    else if ('block' in item) {
      notes.push(item.block)
      if (item.hasState) states.add(notes.length)
    } else if ('page' in item) {
      pages++
      const page = plain(item.page, item.key, number)
      if (page !== undefined) places.set(pageName(page), { offset, length })
    } else if ('end' in item) {
      const { end } = item
      isComplete = end.blocks === notes.length && end.pages === pages
      if (!isComplete) throw corrupt(number, 'some earlier lines are missing')
    }
  }
  if (!isComplete) throw corrupt(number + 1, 'the end of the file is missing')
  return { notes, states, places, keyId, unknownKey }
}

function parsed(line: string, number: number) {
  try {
    return parseExportItem(line)
  } catch (error) {
    if (number > 1) throw corrupt(number, toDpsError(error).message)
    const format = formatOfExport(line) ?? FORMAT
    if (format !== FORMAT) {
      const wayOut = { goal: 'read it', args: 'history verify FILE' }
      throw unsupportedFormatError('this exported history', { format }, wayOut)
    }
    throw new DpsError('INVALID_ARGUMENT', 'this is not an exported history', {
      hint: 'create one with: dps-node history export FILE',
    })
  }
}

function corrupt(line: number, what: string): DpsError {
  return new DpsError('DATA_LOSS', `line ${line} is damaged: ${what}`)
}

async function* linesOf(path: string): AsyncGenerator<Place & { text: string }> {
  const file = await open(path)
  try {
    let rest: Buffer = Buffer.alloc(0)
    let offset = 0
    for await (const piece of file.createReadStream({
      autoClose: false,
      highWaterMark: READ_BYTES,
    })) {
      rest = Buffer.concat([rest, piece as Buffer])
      let from = 0
      for (let end = rest.indexOf(10); end !== -1; end = rest.indexOf(10, from)) {
        const length = end - from
        yield { text: rest.toString('utf8', from, end), offset: offset + from, length }
        from = end + 1
      }
      rest = rest.subarray(from)
      offset += from
      if (rest.length > LINE_BYTES_MAX) break
    }
    if (rest.length > 0) yield { text: rest.toString('utf8'), offset, length: rest.length }
  } finally {
    await file.close()
  }
}

class FilePages implements PageSource {
  readonly #places: ReadonlyMap<PageName, Place>
  readonly #file: number
  readonly #keys: HistoryKeys | undefined

  constructor(path: string, places: ReadonlyMap<PageName, Place>, keys: HistoryKeys | undefined) {
    this.#keys = keys
    this.#places = places
    this.#file = openSync(path, 'r')
  }

  get(name: PageName): Uint8Array | undefined {
    const place = this.#places.get(name)
    if (place === undefined) return undefined
    const line = Buffer.alloc(place.length)
    readSync(this.#file, line, 0, place.length, place.offset)
    const item = parseExportItem(line.toString())
    if (!('page' in item)) return undefined
    return item.key === undefined ? item.page : this.#keys?.decrypt(item.page)
  }

  close(): void {
    closeSync(this.#file)
  }
}
