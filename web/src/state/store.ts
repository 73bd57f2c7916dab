/** Minimal observable state for React components. */
import { useSyncExternalStore } from 'react'

/** Holds a value and notifies its subscribers when the value changes. */
export class Store<T> {
  #value: T
  readonly #listeners = new Set<() => void>()

  constructor(value: T) {
    this.#value = value
  }

  /** The current value. Reading it doesn't subscribe to changes. */
  get value(): T {
    return this.#value
  }

  /** Whether any component is subscribed to the store. */
  get isFollowed(): boolean {
    return this.#listeners.size > 0
  }

  /** Replaces the value and notifies the subscribers, unless the value is unchanged. */
  set(value: T): void {
    if (Object.is(value, this.#value)) return
    this.#value = value
    for (const listener of [...this.#listeners]) listener()
  }

  readonly subscribe = (listener: () => void): (() => void) => {
    this.#listeners.add(listener)
    return () => this.#listeners.delete(listener)
  }

  readonly read = (): T => this.#value
}

/** Returns a store's value, and re-renders the component when the value changes. */
export function useStore<T>(store: Store<T>): T {
  return useSyncExternalStore(store.subscribe, store.read)
}

/** A store that persists its value in local storage. Other tabs see changes only after a reload. */
export class PersistentStore<T> extends Store<T> {
  readonly #key: string

  constructor(key: string, initial: T) {
    super(kept(key) ?? initial)
    this.#key = key
  }

  /** Replaces the value, notifies the subscribers, and saves the value to local storage. */
  override set(value: T): void {
    super.set(value)
    localStorage.setItem(this.#key, JSON.stringify(value))
  }
}

function kept<T>(key: string): T | undefined {
  try {
    return JSON.parse(localStorage.getItem(key) ?? 'null') ?? undefined
  } catch {
    return undefined
  }
}
