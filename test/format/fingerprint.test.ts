/** Fails if the format changes incompatibly and keeps its number. See docs/internals/hacking.md#changing-the-format. */
import { createHash } from 'node:crypto'
import { appendFileSync, existsSync, readFileSync } from 'node:fs'
import { expect, test } from 'vitest'
import { FORMAT } from '../../src/base/index.js'
import { dataDirFixture, IS_RECORDING, SAMPLES_FILE } from './fixtures.js'
import { misreadings, newSamples, type Sample } from './samples.js'

/**
 * For each format, a hash of its data directory and of the samples that it began with.
 * Never change a line that has reached the main branch: people have data of that format. Raise FORMAT, and add a line.
 */
const FINGERPRINTS: Record<number, { samples: number; sha256: string }> = {
  2: { samples: 499, sha256: '09712a927812a22a' },
  3: { samples: 694, sha256: '997729b9ea863dcc' },
  4: { samples: 699, sha256: '49e94e55d6da104f' },
  5: { samples: 701, sha256: 'ffcb1a0577fd2464' },
  6: { samples: 714, sha256: 'd6849b886a981626' },
}

const RAISE = 'restore the former layout, or raise FORMAT in src/base/format.ts'

function recorded(): Sample[] {
  const lines = existsSync(SAMPLES_FILE) ? readFileSync(SAMPLES_FILE, 'utf8').split('\n') : []
  return lines.slice(0, -1).map((line) => JSON.parse(line))
}

test('format: recorded bytes and numbers still mean the same', () => {
  expect([...new Set(recorded().flatMap(misreadings))], RAISE).toEqual([])
})

test('format: every record, command and message has samples', () => {
  if (IS_RECORDING) {
    for (const sample of newSamples(recorded()))
      appendFileSync(SAMPLES_FILE, `${JSON.stringify(sample)}\n`)
  }
  const lacking = newSamples(recorded()).map(({ of }) => of)
  expect(lacking, 'run: npm run record-format').toEqual([])
})

test('format: nothing was recorded anew under the same number', () => {
  const samples = recorded().slice(0, FINGERPRINTS[FORMAT]?.samples)
  const hash = createHash('sha256').update(readFileSync(dataDirFixture()))
  const sha256 = hash.update(JSON.stringify(samples)).digest('hex').slice(0, 16)
  const advice = FORMAT in FINGERPRINTS ? RAISE : 'add the new format to FINGERPRINTS'
  expect({ samples: samples.length, sha256 }, advice).toEqual(FINGERPRINTS[FORMAT])
})
