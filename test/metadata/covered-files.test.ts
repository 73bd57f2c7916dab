import { expect, test } from 'vitest'
import { CoveredFiles, placeOf, S3_VERSIONS_ATTRIBUTE } from '../../src/metadata/index.js'
import { isSealed } from '../../src/metadata/replica/index.js'
import { PREFIX } from '../../src/metadata/state-machine/index.js'
import { cutRule, type PageName, TreeBuilder } from '../../src/signed-history/index.js'
import { ATTRIBUTES, NamespaceState, place, putText } from './namespace-support.js'

test('covered files: a base that has the versions of a removed bucket does not cover them', async () => {
  const state = new NamespaceState()
  const bucket = placeOf('s3://photos')
  state.run({ type: 'mkdir', place: bucket, attributes: ATTRIBUTES, parents: false })
  const value = Buffer.from('0')
  state.run({ type: 'setUserAttribute', place: bucket, name: S3_VERSIONS_ATTRIBUTE, value })
  for (const text of ['first', 'second']) {
    putText(state, '/a', text)
    state.run({
      type: 'rename',
      from: place('/a'),
      to: placeOf('s3://photos/a'),
      into: false,
      by: 'me',
    })
  }
  const pages = new Map<PageName, Uint8Array>()
  const filesOf = (rows: NamespaceState, keys: string[], more: string[] = []) => {
    const cut = cutRule(new Uint8Array(8), 300)
    const builder = new TreeBuilder(cut, ({ name, bytes }) => pages.set(name, bytes))
    for (const key of [...keys, ...more].filter(isSealed).sort())
      builder.add((more.includes(key) ? state : rows).rows.get(key)!)
    return new CoveredFiles(
      pages,
      { index: state.appliedIndex, root: builder.finish() },
      { paths: ['/'] },
    )
  }
  // Versions stay for a while after their bucket has been permanently deleted.
  const empty = new NamespaceState()
  const later = filesOf(empty, empty.keys(''), state.keys(PREFIX.pastVersions))
  const paths: string[] = []
  for await (const { path } of filesOf(state, state.keys('')).since(later, {})) paths.push(path())
  expect(paths).toContain('s3://photos/a (earlier version)')
})
