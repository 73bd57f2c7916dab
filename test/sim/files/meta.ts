/**
 * The `meta` database of a node on a simulated disk. A power cut takes back the writes that were
 * not synced.
 */
import { type AbstractBatchOperation, AbstractIterator, AbstractLevel } from 'abstract-level'
import type { Life } from './life.js'

type Options = { sync?: boolean }
type Operation = AbstractBatchOperation<MetaOnDisk, Uint8Array, Uint8Array>

interface Range {
  gt?: Uint8Array
  gte?: Uint8Array
  lt?: Uint8Array
  lte?: Uint8Array
  reverse: boolean
}

/** The rows, which outlive the processes of the node. */
export class MetaRows {
  readonly rows = new Map<string, Uint8Array>()
  /** The rows before the writes that are not synced yet, the oldest first. */
  #before: [key: string, value: Uint8Array | undefined][] = []
  #sorted: string[] | undefined

  write(key: Uint8Array, value: Uint8Array | undefined): void {
    const name = textOf(key)
    this.#before.push([name, this.rows.get(name)])
    this.#set(name, value)
  }

  synced(): void {
    this.#before = []
  }

  cutPower(): void {
    for (const [name, value] of this.#before.reverse()) this.#set(name, value)
    this.#before = []
  }

  keys({ gt, gte, lt, lte, reverse }: Range): string[] {
    this.#sorted ??= [...this.rows.keys()].sort()
    const [over, from, below, to] = [gt, gte, lt, lte].map((key) => key && textOf(key))
    const found = this.#sorted.filter((key) => {
      if (from !== undefined ? key < from : over !== undefined && key <= over) return false
      return to !== undefined ? key <= to : below === undefined || key < below
    })
    return reverse ? found.reverse() : found
  }

  #set(name: string, value: Uint8Array | undefined): void {
    if (!this.rows.has(name) || value === undefined) this.#sorted = undefined
    if (value === undefined) this.rows.delete(name)
    else this.rows.set(name, value)
  }
}

function textOf(key: Uint8Array): string {
  return Buffer.from(key).toString('latin1')
}

/** The database as one process of the node sees it. */
export class MetaOnDisk extends AbstractLevel<Uint8Array, string, Uint8Array> {
  readonly #disk: MetaRows
  readonly #life: Life

  constructor(disk: MetaRows, life: Life, keyEncoding = 'utf8') {
    super({ encodings: { view: true }, has: true }, { keyEncoding, valueEncoding: 'view' })
    this.#disk = disk
    this.#life = life
  }

  problem(): undefined {
    return undefined
  }

  corruption(): undefined {
    return undefined
  }

  async scrub(): Promise<void> {}

  async _get(key: Uint8Array): Promise<Uint8Array | undefined> {
    await this.#life.check()
    return this.#disk.rows.get(textOf(key))
  }

  _getSync(key: Uint8Array): Uint8Array | undefined {
    return this.#disk.rows.get(textOf(key))
  }

  async _getMany(keys: Uint8Array[]): Promise<(Uint8Array | undefined)[]> {
    await this.#life.check()
    return keys.map((key) => this.#disk.rows.get(textOf(key)))
  }

  async _has(key: Uint8Array): Promise<boolean> {
    return (await this._get(key)) !== undefined
  }

  async _hasMany(keys: Uint8Array[]): Promise<boolean[]> {
    return (await this._getMany(keys)).map((value) => value !== undefined)
  }

  _put(key: Uint8Array, value: Uint8Array, options: Options): Promise<void> {
    return this._batch([{ type: 'put', key, value }], options)
  }

  _del(key: Uint8Array, options: Options): Promise<void> {
    return this._batch([{ type: 'del', key }], options)
  }

  async _batch(operations: Operation[], { sync = false }: Options): Promise<void> {
    if (sync) await this.#life.disk()
    else await this.#life.check()
    for (const each of operations) {
      this.#disk.write(each.key, each.type === 'put' ? each.value.slice() : undefined)
    }
    if (sync) this.#disk.synced()
  }

  async _clear(range: Range): Promise<void> {
    await this.#life.check()
    for (const key of this.#disk.keys(range))
      this.#disk.write(Buffer.from(key, 'latin1'), undefined)
  }

  _iterator(options: Range): MetaIterator {
    return new MetaIterator(this, options, this.#life, this.#disk)
  }
}

class MetaIterator extends AbstractIterator<MetaOnDisk, Uint8Array, Uint8Array> {
  readonly #life: Life
  /** A snapshot, as of LevelDB. */
  readonly #left: [Uint8Array, Uint8Array][]

  constructor(db: MetaOnDisk, range: Range, life: Life, disk: MetaRows) {
    super(db, range as object)
    this.#life = life
    this.#left = disk.keys(range).map((key) => [Buffer.from(key, 'latin1'), disk.rows.get(key)!])
    this.#left.reverse()
  }

  async _next(): Promise<[Uint8Array, Uint8Array] | undefined> {
    await this.#life.check()
    return this.#left.pop()
  }
}
