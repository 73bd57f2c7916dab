/** Runs commands in this process, with ends that a test holds. */
import { mkdtemp, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { PassThrough, Readable, Writable } from 'node:stream'
import { expect, onTestFinished } from 'vitest'
import { FORMAT } from '../../src/base/index.js'
import type { Io, OutStream } from '../../src/cli/output/io.js'
import { run } from '../../src/cli/run.js'
import { type Fakes, startApi, TOKEN } from '../gateway/fakes.js'
import { brokenCommands } from './hint-commands.js'

export async function tempDir(): Promise<string> {
  const path = await mkdtemp(join(tmpdir(), 'dps-cli-'))
  onTestFinished(() => rm(path, { recursive: true, force: true }))
  return path
}

export interface CliOptions {
  env?: Record<string, string>
  cwd?: string
  /** How the program was called. @default dps-node */
  program?: string
  stdin?: Iterable<Uint8Array> | AsyncIterable<Uint8Array>
  /** Both outputs are terminals. */
  tty?: boolean
  /** Stdin is a terminal: a person can be asked. */
  stdinTty?: boolean
  hasBattery?: boolean
  /** Of stdout's terminal. @default 100 */
  columns?: number
  /** Sends a signal when called. */
  onStart?: (signal: (name: NodeJS.Signals) => void) => void
  /** Gets each piece of stderr when it is written. */
  onStderr?: (text: string) => void
  /** Bytes of stdout after which its reader leaves. */
  readerLeavesAfterBytes?: number
  /** The error code of all later writes. @default EPIPE */
  stdoutError?: string
}

export interface CliResult {
  code: number
  stdout: string
  bytes: Buffer
  stderr: string
  /** Exit codes asked for at once, past the orderly end. */
  exits: number[]
}

export async function cli(argv: readonly string[], options: CliOptions = {}): Promise<CliResult> {
  const out = collector(options.tty ?? false, options.readerLeavesAfterBytes, options.stdoutError)
  const err = collector(options.tty ?? false)
  err.onText = options.onStderr
  if (options.columns !== undefined) Object.assign(out.stream, { columns: options.columns })
  const listeners = new Set<(signal: NodeJS.Signals) => void>()
  const exits: number[] = []
  const stdin = options.stdin === undefined ? new PassThrough().end() : Readable.from(options.stdin)
  const io: Io = {
    hasBattery: async () => options.hasBattery ?? false,
    stdin: Object.assign(stdin, { isTTY: options.stdinTty ?? false }),
    stdout: out.stream,
    stderr: err.stream,
    env: { HOME: '/nonexistent', ...options.env },
    cwd: options.cwd ?? process.cwd(),
    program: options.program ?? 'dps-node',
    onSignal(listener) {
      listeners.add(listener)
      return () => listeners.delete(listener)
    },
    exit: (code) => exits.push(code),
  }
  const running = run(argv, io)
  options.onStart?.((name) => {
    for (const listener of listeners) listener(name)
  })
  const code = await running
  // Every test also checks that the commands in printed hints exist.
  for (const [, hint] of err.text().matchAll(/^hint: (.*)$/gm)) {
    expect(await brokenCommands(hint!.replaceAll(io.program, 'dps-node'))).toEqual([])
  }
  return { code, stdout: out.text(), bytes: out.bytes(), stderr: err.text(), exits }
}

function collector(tty: boolean, leavesAfterBytes = Number.POSITIVE_INFINITY, code = 'EPIPE') {
  const pieces: Buffer[] = []
  let seen = 0
  const stream: OutStream = new Writable({
    write(piece: Buffer, _encoding, done) {
      seen += piece.length
      if (seen > leavesAfterBytes) {
        done(Object.assign(new Error(`${code}: write`), { code }))
        return
      }
      pieces.push(piece)
      collected.onText?.(piece.toString())
      setImmediate(done)
    },
  })
  if (tty) Object.assign(stream, { isTTY: true, columns: 100 })
  const bytes = () => Buffer.concat(pieces)
  const onText = undefined as CliOptions['onStderr']
  const collected = { stream, bytes, text: () => bytes().toString(), onText }
  return collected
}

export interface FakeNode {
  dataDir: string
  /** Runs a command on this node's data directory. */
  cli(argv: readonly string[], options?: CliOptions): Promise<CliResult>
}

/** A data directory with a node on it, whose services the test scripts. */
export async function fakeNode(fakes: Fakes = {}): Promise<FakeNode> {
  const dataDir = await tempDir()
  const { url } = await startApi(fakes)
  await writeFile(join(dataDir, 'version.json'), JSON.stringify({ dataFormat: FORMAT }))
  const api = { url, token: TOKEN, pid: process.pid, instanceId: 'i1', version: '0.5.0' }
  await writeFile(join(dataDir, 'api.json'), JSON.stringify(api))
  return {
    dataDir,
    cli: (argv, options) => cli(['--data-dir', dataDir, ...argv], options),
  }
}

/**
 * As {@link fakeNode}, with an address for tickets. The tickets and the note about `--web` are cut
 * from the output; `integration/sending` tests them.
 */
export async function fakePublisher(fakes: Fakes = {}): Promise<FakeNode> {
  const node = await fakeNode({ ...fakes, node: { id: async () => PUBLISHER, ...fakes.node } })
  const cut = (text: string) =>
    text.replace(/^(ticket |\{"event":"ticket"|note: .*--web$).*\n/gm, '')
  return {
    ...node,
    cli: async (argv, options) => {
      const result = await node.cli(argv, options)
      return { ...result, stdout: cut(result.stdout), stderr: cut(result.stderr) }
    },
  }
}

export const PUBLISHER = {
  peerId: '12D3KooWGC6TvWhfapngX6wvJHZtMYhFKRKGNhA7tSBKJrjVHFcH',
  name: 'nas',
  addrs: ['/ip4/127.0.0.1/tcp/4101'],
  version: '0.5.0',
  protocols: [],
  instanceId: 'i1',
  nodeVersion: 'v20',
}

export function jsonLines(text: string): Record<string, unknown>[] {
  return text
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => JSON.parse(line) as Record<string, unknown>)
}
