/** The files in which a run records its figures. The plot and the verdict come from them alone. */
import fs from 'node:fs'
import { join } from 'node:path'
import { plot } from './plot.js'
import { type Check, checksOf, type Day } from './verdict.js'

export class RunRecord {
  readonly #folder: string
  readonly #days: string
  /** The checks that need the cluster or its vault. */
  readonly #end: string

  constructor(folder: string) {
    this.#folder = folder
    this.#days = join(folder, 'days.jsonl')
    this.#end = join(folder, 'end.json')
  }

  begin(): void {
    fs.mkdirSync(this.#folder, { recursive: true })
    fs.rmSync(this.#end, { force: true })
    fs.writeFileSync(this.#days, '')
  }

  add(day: Day): void {
    fs.appendFileSync(this.#days, `${JSON.stringify(day)}\n`)
  }

  end(checks: readonly Check[]): void {
    fs.writeFileSync(this.#end, JSON.stringify(checks))
  }

  days(): Day[] {
    const lines = fs.readFileSync(this.#days, 'utf8').trim().split('\n')
    return lines.map((line) => JSON.parse(line))
  }

  /** Draws the plot, and prints the verdict. @returns the exit code */
  judge(): number {
    const days = this.days()
    fs.writeFileSync(join(this.#folder, 'years.svg'), plot(days))
    const atEnd: Check[] = fs.existsSync(this.#end)
      ? JSON.parse(fs.readFileSync(this.#end, 'utf8'))
      : [{ what: 'the run has ended', isOk: false, text: `${days.length} days are recorded` }]
    const checks = [...checksOf(days), ...atEnd]
    for (const { what, isOk, text } of checks)
      console.log(`${isOk ? 'ok    ' : 'FAILED'} ${what}: ${text}`)
    console.log(`the plot and the figures of each day are in ${this.#folder}`)
    return checks.every(({ isOk }) => isOk) ? 0 : 1
  }
}
