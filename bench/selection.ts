/**
 * Selects the jobs and programs of the benchmarks `server` and `far`, and collects their figures.
 *
 * - `BENCH_JOBS`: the jobs, separated by commas. The default is all of them
 * - `BENCH_PROGRAMS`: any of `ours,baseline,peers`. Peers that are not on the `PATH` are skipped
 * - `BENCH_ROUNDS`: the number of rounds (3). With 0, `BENCH_RESULTS` is only reported
 * - `BENCH_EXECUTABLE`, `BENCH_BASELINE`: the absolute paths of our executable and the baseline's,
 *   which are otherwise built
 * - `BENCH_RESULTS`: a file that collects the figures of several runs, so that programs can be
 *   measured separately and reported together. Use a new file after changing the code
 * - `BENCH_SCALE`: a factor for the inputs and pauses, to try the benchmark itself. The targets hold
 *   only for 1
 */
import fs from 'node:fs'
import { BASELINE, buildBaseline, buildExecutable } from './builds.js'
import { Figures } from './comparison.js'
import { execute, median, note, tempPath } from './harness.js'

export const OURS = 'ours'
export const ROUNDS = Number(process.env.BENCH_ROUNDS ?? 3)
const SCALE = Number(process.env.BENCH_SCALE ?? 1)

/** Shrinks a count or a size by `BENCH_SCALE`. */
export const scaled = (amount: number) => Math.ceil(amount * SCALE)

/** Returns the names that a variable lists with commas, or all of them if it isn't set. */
export function selected<Name extends string>(variable: string, all: readonly Name[]): Name[] {
  const names = process.env[variable]?.split(',') ?? all
  const unknown = names.find((name) => !all.includes(name as Name))
  if (unknown !== undefined)
    throw new Error(`${variable} has "${unknown}", but selects from ${all.join()}`)
  return all.filter((name) => names.includes(name))
}

const PROGRAMS = selected('BENCH_PROGRAMS', ['ours', 'baseline', 'peers'])
export const WITH_PEERS = PROGRAMS.includes('peers')

/** Builds and unpacks the selected executables, and returns their paths by name. */
export async function executables(): Promise<Map<string, string>> {
  const paths = new Map<string, string>()
  if (PROGRAMS.includes('ours')) paths.set(OURS, buildExecutable())
  if (PROGRAMS.includes('baseline')) {
    const given = process.env.BENCH_BASELINE
    const built = given ? undefined : buildBaseline()
    if (given || built) paths.set(BASELINE, given || buildExecutable(built))
  }
  process.env.XDG_DATA_HOME = tempPath('programs')
  for (const program of paths.values()) await execute(program, ['--version'])
  return paths
}

/**
 * The figures of all rounds. If `BENCH_RESULTS` names a file, each figure is appended to it at once,
 * and those that it has from earlier runs of the same scale count as additional rounds.
 */
export class Results {
  readonly #figures = new Figures<string>()
  readonly #file = process.env.BENCH_RESULTS

  constructor() {
    if (!this.#file || !fs.existsSync(this.#file)) return
    for (const line of fs.readFileSync(this.#file, 'utf8').match(/.+/g) ?? []) {
      const { name, program, value, scale } = JSON.parse(line)
      if (scale === SCALE) this.#figures.add(name, program, value)
    }
  }

  add(name: string, program: string, value: number): void {
    note(`  ${program}, ${name}: ${Number(value.toPrecision(4))}`)
    this.#figures.add(name, program, value)
    if (this.#file)
      fs.appendFileSync(this.#file, `${JSON.stringify({ name, program, value, scale: SCALE })}\n`)
  }

  /** Returns the median of the rounds, or NaN, which is reported as `null`, if there were none. */
  median(name: string, program = OURS): number {
    return median(this.#figures.get(name)?.get(program) ?? [])
  }

  /** Returns the fields of a report that say what its value is based on. */
  basis(name: string): { rounds: number; scale?: number } {
    const rounds = this.#figures.get(name)?.get(OURS)?.length ?? 0
    return { rounds, ...(SCALE !== 1 && { scale: SCALE }) }
  }
}
