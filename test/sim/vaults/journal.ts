import { SimFailure, type World } from '../world.js'

/** Logs and counts what happens in a run. */
export class Journal {
  readonly world: World
  readonly counts: Record<string, number> = {}

  constructor(world: World) {
    this.world = world
  }

  /** @param what is counted */
  note(what: string, details = ''): void {
    this.counts[what] = (this.counts[what] ?? 0) + 1
    this.world.record(what.length, details.length, details.charCodeAt(details.length - 1))
    this.world.log?.(`${what}: ${details}`.replace(/([0-9a-f]{8})[0-9a-f]{56}/g, '$1'))
  }

  fail(check: string, message: string): void {
    this.note(`FAILED ${check}`, message)
    this.world.fail(new SimFailure(check, message))
  }
}
