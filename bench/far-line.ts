/**
 * Two network namespaces that are joined by a line with delay, a rate limit and a queue. It carries
 * IP packets (`far-line.c`), so unlike `slow-line.ts` it has TCP's slow start, and works for peers
 * that exchange their addresses. It needs root on Linux and a C compiler.
 */
import { type ChildProcess, execFileSync, spawn, spawnSync } from 'node:child_process'
import fs from 'node:fs'
import path from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { execute, ROOT, tempPath, track } from './harness.js'
import type { LineShape } from './slow-line.js'

export const ADDRESSES = { home: '10.215.0.1', away: '10.215.0.2' }
export type Side = keyof typeof ADDRESSES

let made = 0

export class FarLine {
  readonly #name = `dpsfar${process.pid}-${made++}`
  readonly #shapePath = tempPath('shape')
  #line: ChildProcess | undefined

  /** Creates both hosts. They are removed when the benchmark ends. */
  static async create(shape: LineShape): Promise<FarLine> {
    const line = new FarLine()
    await line.#start(shape)
    return line
  }

  async #start(shape: LineShape): Promise<void> {
    const program = tempPath('far-line')
    execFileSync('cc', ['-O2', '-o', program, path.join(ROOT, 'bench/far-line.c')])
    const sides = Object.keys(ADDRESSES) as Side[]
    for (const side of sides) {
      execFileSync('ip', ['netns', 'add', this.#name + side])
      process.on('exit', () => spawnSync('ip', ['netns', 'del', this.#name + side]))
    }
    this.reshape(shape)
    const ends = sides.flatMap((side) => [`/run/netns/${this.#name}${side}`, 'wan'])
    // It needs little CPU time, but needs it punctually.
    const words = ['-n', '-10', program, ...ends, this.#shapePath]
    this.#line = track(spawn('nice', words, { stdio: 'inherit' }))
    this.#line.unref()
    for (const side of sides) {
      const ip = (words: string) => spawnSync('ip', ['-n', this.#name + side, ...words.split(' ')])
      while (ip('link show wan').status !== 0) {
        if (this.#line.exitCode !== null) throw new Error('the line could not be started')
        await sleep(50)
      }
      ip('link set lo up')
      ip(`addr add ${ADDRESSES[side]}/24 dev wan`)
      ip('link set wan txqueuelen 10000 up')
      // Use the usual congestion control, whatever this machine is set to.
      ip('route replace 10.215.0.0/24 dev wan congctl cubic')
    }
  }

  /** Changes the delay and the rate. The queue holds 1.25 round trips, and at least 100 ms. */
  reshape({ roundTripMs, bitsPerSecond }: LineShape): void {
    const mbit = bitsPerSecond / 1e6
    const queueMs = Math.max(100, 1.25 * roundTripMs)
    fs.writeFileSync(this.#shapePath, `${roundTripMs} ${mbit} ${mbit} 0 ${queueMs}\n`)
    this.#line?.kill('SIGHUP')
  }

  /** Returns the words with which a command on that side must begin. */
  prefix(side: Side): string[] {
    return ['nsenter', `--net=/run/netns/${this.#name}${side}`]
  }
}

/**
 * Sends a request with curl from the side that has this {@link FarLine.prefix}, and parses the JSON
 * of the response. A request with a body is a POST.
 */
export async function requestOn<T>(
  prefix: readonly string[],
  url: string,
  headers: Record<string, string>,
  body?: unknown,
): Promise<T> {
  const [command, ...words] = [...prefix, 'curl', '-sSf', '--noproxy', '*', url]
  for (const [name, value] of Object.entries({ ...headers, 'content-type': 'application/json' }))
    words.push('-H', `${name}: ${value}`)
  if (body !== undefined) words.push('-d', JSON.stringify(body))
  return JSON.parse((await execute(command!, words)) || 'null')
}
