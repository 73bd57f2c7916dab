/**
 * The recorded files. `npm run record-format` adds what is missing as new files, and changes none.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { packageVersion } from '../../src/config/config.js'
import { ROOT } from '../support/processes.js'

export const IS_RECORDING = process.env.npm_lifecycle_event === 'record-format'

export const FIXTURES = join(ROOT, 'test', 'fixtures', 'format')

export const ADVICE = 'see docs/internals/hacking.md#changing-the-format'

/** Like `0.2`. A patch release has the format of its minor release. */
const RELEASE = packageVersion().split('.', 2).join('.')

type Kind = 'samples' | 'log' | 'cluster' | 'protos'

export function fixtureNames(kind: Kind): string[] {
  return readdirSync(FIXTURES).filter((name) => name.startsWith(`${kind}-`))
}

/** The name of a fixture of which each release has one. */
export function releaseFixture(kind: 'cluster' | 'protos'): string {
  return `${kind}-${RELEASE}.${kind === 'cluster' ? 'tar' : 'binpb'}.gz`
}

/** A node on its own. Format 5 is from before the first release. */
export function dataDirFixture(format: 5 | 6 = 6): string {
  return join(FIXTURES, `data-dir-format-${format}.tar.gz`)
}

export function readLines<T>(name: string): T[] {
  const lines = readFileSync(join(FIXTURES, name), 'utf8').split('\n')
  return lines.slice(0, -1).map((line) => JSON.parse(line))
}

/** Writes an additional file of JSON lines. */
export function recordLines(kind: 'samples' | 'log', lines: readonly unknown[]): void {
  const name = `${kind}-${fixtureNames(kind).length + 1}.jsonl`
  const text = lines.map((line) => `${JSON.stringify(line)}\n`).join('')
  writeFileSync(join(FIXTURES, name), text, { flag: 'wx' })
}

export function hexOf(bytes: Uint8Array): string {
  return Buffer.from(bytes).toString('hex')
}
