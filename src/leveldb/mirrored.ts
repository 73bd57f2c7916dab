/**
 * A database that stores the rows of selected sublevels twice, and compares the two copies on every
 * lookup.
 *
 * classic-level doesn't enable LevelDB's checksum verification. A corrupt table can therefore hide
 * or alter a row without an error, and compaction rewrites it into a table that looks intact. See
 * docs/internals/store.md#corrupt-rows.
 */
import type { AbstractBatchOperation } from 'abstract-level'
import { batches } from '../base/index.js'
import {
  type Encodings,
  type Files,
  type Format,
  type FreeUpSpace,
  type Range,
  Reopening,
  type ReopeningInit,
  type ReopeningLevel,
} from './reopening.js'

/**
 * Name of the sublevel that holds the copies: the sublevel `name` is mirrored to `[MIRROR, name]`.
 * It sorts last, so a row and its copy are usually in different blocks.
 */
export const MIRROR = '~mirror'
const PREFIX = `!${MIRROR}!`
const PREFIX_BYTES = Buffer.from(PREFIX)
/**
 * Key range that overlaps every table containing both a row and its mirror copy. In these tables, a
 * single corrupt block or filter can hide both.
 */
export const BOTH_COPIES = { gte: PREFIX_BYTES, lt: Buffer.from(`${PREFIX}\0`) }
const WRITTEN_TOGETHER = 10_000

type Operation = AbstractBatchOperation<Files, Format, Format>

export interface MirrorInit {
  sublevels: readonly string[]
  /** Called when a row differs from its copy. The lookup then throws the returned error. */
  onMismatch(sublevel: string): Error
  /**
   * Called after each write to a mirrored sublevel. If it returns a promise, the write waits for it
   * before resolving.
   */
  onWritten?(sublevels: ReadonlySet<string>): Promise<void> | undefined
  /**
   * Frees disk space before the database is reopened after a failed write. See `reopeningLevel`.
   */
  freeUpSpace?: FreeUpSpace | undefined
}

/**
 * Creates an unopened database that mirrors the given sublevels and otherwise behaves like
 * `reopeningLevel`. Lookups compare each row with its copy; iterators don't.
 */
export function mirroredLevel<K, V>(
  path: string,
  options: ReopeningInit,
  init: MirrorInit,
): ReopeningLevel<K, V> {
  return new Mirrored(path, options, init) as unknown as ReopeningLevel<K, V>
}

class Mirrored extends Reopening<Format, Format> {
  readonly #init: MirrorInit
  readonly #mirrored: { name: string; text: string; bytes: Buffer }[]

  constructor(path: string, options: ReopeningInit, init: MirrorInit) {
    super(path, options, init.freeUpSpace)
    this.#init = init
    this.#mirrored = init.sublevels.map((name) => {
      return { name, text: `!${name}!`, bytes: Buffer.from(`!${name}!`) }
    })
  }

  /**
   * Returns the name of the key's sublevel if that sublevel is mirrored, and undefined otherwise.
   */
  #sublevelOf(key: Format): string | undefined {
    const isText = typeof key === 'string'
    for (const { name, text, bytes } of this.#mirrored) {
      if (isText ? key.startsWith(text) : key[1] === bytes[1] && startsWith(key, bytes)) return name
    }
    return undefined
  }

  override async _get(key: Format, options: Encodings): Promise<Format | undefined> {
    if (this.#sublevelOf(key) === undefined) return super._get(key, options)
    return (await this._getMany([key], options))[0]
  }

  override async _getMany(keys: Format[], options: Encodings): Promise<(Format | undefined)[]> {
    const twice = [...keys.keys()].filter((i) => this.#sublevelOf(keys[i]!) !== undefined)
    if (twice.length === 0) return super._getMany(keys, options)
    // Read the rows and their copies in one call, so that they come from the same snapshot.
    const values = await super._getMany([...keys, ...twice.map((i) => copyKey(keys[i]!))], options)
    const copies = values.splice(keys.length)
    const wrong = twice.find((at, i) => !isSame(values[at], copies[i]))
    if (wrong !== undefined) throw this.#init.onMismatch(this.#sublevelOf(keys[wrong]!)!)
    return values
  }

  override _put(key: Format, value: Format, options: Encodings): Promise<void> {
    if (this.#sublevelOf(key) === undefined) return super._put(key, value, options)
    return this._batch([{ ...options, type: 'put', key, value }], options)
  }

  override _del(key: Format, options: Encodings): Promise<void> {
    if (this.#sublevelOf(key) === undefined) return super._del(key, options)
    return this._batch([{ ...options, type: 'del', key }], options)
  }

  override async _batch(operations: Operation[], options: object): Promise<void> {
    const written = new Set<string>()
    const twice = operations.filter(({ key }) => {
      const sublevel = this.#sublevelOf(key)
      return sublevel !== undefined && written.add(sublevel)
    })
    await super._batch(operations.concat(twice.map(copyOf)), options)
    if (written.size > 0) await this.#init.onWritten?.(written)
  }

  /**
   * Clears a key range. In a mirrored sublevel, each row is deleted in the same batch as its copy.
   */
  override async _clear(options: Range): Promise<void> {
    const { keyEncoding } = options
    if (this.#sublevelOf(options.gte ?? options.gt ?? '') === undefined)
      return super._clear(options)
    for await (const keys of batches(this.keys<Format>(options), WRITTEN_TOGETHER)) {
      const deletions = keys.map((key): Operation => ({ type: 'del', key, keyEncoding }))
      await this._batch(deletions, {})
    }
  }
}

function startsWith(key: Uint8Array, prefix: Uint8Array): boolean {
  for (let at = 0; at < prefix.length; at++) if (key[at] !== prefix[at]) return false
  return true
}

function copyKey(key: Format): Format {
  return typeof key === 'string' ? PREFIX + key : Buffer.concat([PREFIX_BYTES, key])
}

function copyOf(operation: Operation): Operation {
  return { ...operation, key: copyKey(operation.key) }
}

function isSame(a: Format | undefined, b: Format | undefined): boolean {
  return typeof a === 'object' && typeof b === 'object' ? Buffer.compare(a, b) === 0 : a === b
}
