/** A program claims a feature level, so its entry in `RELEASES` must say what it really knows. */
import { hash } from 'node:crypto'
import { expect, test } from 'vitest'
import { FEATURE_LEVEL, isOlderVersion, newestVersion } from '../../src/base/index.js'
import { COMMANDS } from '../../src/metadata/commands/table.js'
import { RELEASES } from '../../src/metadata/state-machine/feature-level.js'

/** Add a line for each published release, and never change one. */
const PUBLISHED = ['d43c484b2b87e71f', '7eb0fcb3bfe1fb87', 'a394d0131dcda400', 'b67ba818717f7407']

test('the entries of published releases never change', () => {
  const hashes = RELEASES.map((release) => hash('sha256', JSON.stringify(release)).slice(0, 16))
  expect(hashes.slice(0, PUBLISHED.length), 'begin a new entry').toEqual(PUBLISHED)
})

test('the releases list each command with its newest version, and determine the feature level', () => {
  const listed = Object.fromEntries(
    RELEASES.flatMap(({ commands, versions }) => [
      ...commands.map((tag) => [tag, 1]),
      ...Object.entries(versions),
    ]),
  )
  expect(listed).toEqual(Object.fromEntries(COMMANDS.map(({ tag, version = 1 }) => [tag, version])))
  expect(FEATURE_LEVEL).toBe(RELEASES.length)
})

test('versions are compared numerically, and an unknown one is never older', () => {
  const versions = ['0.9.0', 'any text', '0.10.0-rc.1', undefined, '0.2.11']
  const newest = newestVersion(versions.map((version) => ({ version })))
  expect(newest).toBe('0.10.0-rc.1')
  expect(versions.filter((version) => isOlderVersion(version, newest))).toEqual(['0.9.0', '0.2.11'])
})
