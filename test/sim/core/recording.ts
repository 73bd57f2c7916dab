/** Copies a running core, as a snapshot of a virtual machine does, by repeating all calls to it. */
import { Raft } from '../../../src/raft/core/raft.js'
import type { RaftInit } from '../../../src/raft/index.js'

type Call = (raft: Raft) => unknown

export class Recording {
  /** Passes all calls to the core, and records them. */
  readonly raft: Raft
  readonly #init: RaftInit
  readonly #calls: Call[]
  readonly #numbers: number[]

  /** @param calls are repeated first. @param numbers the random numbers that they have drawn */
  constructor(init: RaftInit, calls: Call[] = [], numbers: number[] = []) {
    this.#init = init
    this.#calls = calls
    this.#numbers = numbers
    let drawn = 0
    const next = () => {
      if (drawn === numbers.length) numbers.push(init.random.next())
      return numbers[drawn++]!
    }
    const core = new Raft({ ...init, random: { next } })
    for (const call of calls) call(core)
    this.raft = new Proxy(core, {
      get: (_, name: keyof Raft) => {
        // The only getter that changes something.
        if (name === 'hasReady') calls.push((raft) => raft.hasReady)
        const value = core[name]
        if (typeof value !== 'function') return value
        return (...args: unknown[]) => {
          const call: Call = (raft) => Reflect.apply(value, raft, args)
          // A call that is refused changes nothing.
          const result = call(core)
          calls.push(call)
          return result
        }
      },
    })
  }

  /** @returns a function that makes a core in the present state */
  mark(): () => Recording {
    const [calls, numbers] = [[...this.#calls], [...this.#numbers]]
    return () => new Recording(this.#init, [...calls], [...numbers])
  }
}
