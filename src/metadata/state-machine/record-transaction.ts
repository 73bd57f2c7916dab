/**
 * Tracks the records that one command reads and changes. Each record is decoded only once, and all
 * changes are written together at the end. The code is pure.
 */

import type { KeyText } from './keys.js'
import type { RecordCodec } from './state-codec.js'
import type { StateTransaction } from './state-transaction.js'

const NOTHING = new Uint8Array(0)

/** A record in a transaction, with its current value and whether it existed in the state. */
export interface Slot<T> {
  readonly key: KeyText
  readonly codec: RecordCodec<T>
  readonly wasThere: boolean
  now: T | undefined
  changed: boolean
}

/**
 * Caches decoded records for one command and buffers their changes until {@link save} is called.
 */
export class RecordTransaction {
  readonly #view: StateTransaction
  readonly #slots = new Map<KeyText, Slot<unknown>>()
  /** Pending changes to flags (keys without a value): true to set the key, false to delete it. */
  readonly #flags = new Map<KeyText, boolean>()
  /**
   * For each slot and flag that the current step has changed, a callback that restores its value
   * from before the step. Only the first change is recorded, because a step can change the same
   * records a million times. Undefined outside a step.
   */
  #undo: Map<object | KeyText, () => void> | undefined

  constructor(view: StateTransaction) {
    this.#view = view
  }

  /**
   * Returns the slot for a key, loading and decoding its record on first access.
   *
   * @param absent the value to use if the state has no such record
   */
  slot<T>(key: KeyText, codec: RecordCodec<T>, absent?: T): Slot<T> {
    const known = this.#slots.get(key) as Slot<T> | undefined
    if (known !== undefined) return known
    const value = this.#view.get(key)
    const now = value === undefined ? absent : value.record(codec)
    return this.#add({ key, codec, wasThere: value !== undefined, now, changed: false })
  }

  /**
   * Returns the slot for a key that is known not to exist in the state. Unlike `slot`, it skips the
   * lookup.
   */
  newSlot<T>(key: KeyText, codec: RecordCodec<T>): Slot<T> {
    const known = this.#slots.get(key) as Slot<T> | undefined
    return known ?? this.#add({ key, codec, wasThere: false, now: undefined, changed: false })
  }

  #add<T>(slot: Slot<T>): Slot<T> {
    this.#slots.set(slot.key, slot as unknown as Slot<unknown>)
    return slot
  }

  /** Sets the record in a slot, or deletes it if `value` is undefined. */
  set<T>(slot: Slot<T>, value: T | undefined): void {
    if (this.#undo?.has(slot) === false) {
      const { now, changed } = slot
      this.#undo.set(slot, () => Object.assign(slot, { now, changed }))
    }
    slot.now = value
    slot.changed = true
  }

  /**
   * Sets or deletes a flag, which is a key without a value. The key is written even if nothing
   * changes, so that listeners are notified.
   */
  flag(key: KeyText, present: boolean): void {
    if (this.#undo?.has(key) === false) {
      const before = this.#flags.get(key)
      this.#undo.set(key, () => {
        if (before === undefined) this.#flags.delete(key)
        else this.#flags.set(key, before)
      })
    }
    this.#flags.set(key, present)
  }

  /** Runs one step of a command, and rolls back that step's changes if it throws. */
  step<T>(work: () => T): T {
    const undo = new Map<object | KeyText, () => void>()
    this.#undo = undo
    try {
      return work()
    } catch (error) {
      for (const back of undo.values()) back()
      throw error
    } finally {
      this.#undo = undefined
    }
  }

  /** Writes all changes of the command to the state. */
  save(): void {
    for (const [key, present] of this.#flags) {
      if (present) this.#view.put(key, NOTHING)
      else this.#view.delete(key)
    }
    for (const { key, codec, wasThere, now, changed } of this.#slots.values()) {
      if (!changed || (now === undefined && !wasThere)) continue
      if (now === undefined) this.#view.delete(key)
      else this.#view.putRecord(key, now, codec, !wasThere)
    }
  }
}
