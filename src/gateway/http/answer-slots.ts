import { type AbortOptions, raceSignal } from '../../base/index.js'

/** Limits the answers that are sent at the same time, for each client and for all. Further requests wait. */
export class AnswerSlots {
  readonly #limits: { perClient: number; total: number }
  /** The client of each running answer. */
  readonly #used: string[] = []
  readonly #waiting = new Set<() => void>()

  constructor(limits: { perClient: number; total: number }) {
    this.#limits = limits
  }

  async run(client: string, answer: () => Promise<void>, { signal }: AbortOptions): Promise<void> {
    while (!this.#isFreeFor(client)) await this.#nextEnd(signal)
    this.#used.push(client)
    try {
      await answer()
    } finally {
      this.#used.splice(this.#used.indexOf(client), 1)
      for (const wake of this.#waiting) wake()
    }
  }

  #isFreeFor(client: string): boolean {
    const { perClient, total } = this.#limits
    const used = this.#used
    return used.length < total && used.filter((other) => other === client).length < perClient
  }

  async #nextEnd(signal: AbortSignal | undefined): Promise<void> {
    let wake = () => {}
    const ended = new Promise<void>((resolve) => {
      wake = resolve
    })
    this.#waiting.add(wake)
    await raceSignal(ended, signal).finally(() => this.#waiting.delete(wake))
  }
}
