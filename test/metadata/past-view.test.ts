// @module-tag full
import { expect, test } from 'vitest'
import { SealedView } from '../../src/metadata/history/past-view.js'
import { listEntries, ROOT_DIRECTORY, statEntry, type View } from '../../src/metadata/index.js'
import { ALL_ENTRIES } from '../../src/metadata/namespace/keys.js'
import { isSealed } from '../../src/metadata/replica/sealed-rows.js'
import { cutRule } from '../../src/signed-history/index.js'
import { buildTree, SECRET } from '../signed-history/support.js'
import { ATTRIBUTES, NamespaceState, place } from './namespace-support.js'

const FOLDERS = 2100

async function read(view: View) {
  const names: string[] = []
  for await (const page of listEntries(view, ROOT_DIRECTORY)) {
    names.push(...page.map(({ name }) => name))
  }
  const rows: number[] = []
  for await (const page of view.range({ ...ALL_ENTRIES, limit: 1500 })) rows.push(page.length)
  return { names, rows: rows.reduce((a, b) => a + b), entry: statEntry(view, place('/0001/below')) }
}

test('past: a sealed state reads the same as the original state', async () => {
  const state = new NamespaceState()
  const mkdir = (path: string) =>
    state.run({ type: 'mkdir', place: place(path), attributes: ATTRIBUTES, parents: true })
  for (let n = 0; n < FOLDERS; n++) mkdir(`/${String(n).padStart(4, '0')}`)
  mkdir('/0001/below')
  const rows = state.keys('').filter(isSealed)
  const { root, pages } = buildTree(
    cutRule(SECRET),
    rows.map((key) => state.rows.get(key)!),
  )
  const before = await read(state)
  state.run({ type: 'remove', place: place('/0001'), recursive: true })

  const past = new SealedView(pages, { index: 7, root })
  expect(await read(past)).toEqual(before)
  expect(before.names).toHaveLength(FOLDERS)
  expect(past.appliedIndex).toBe(7)
  expect(() => statEntry(past, place('/0001/other'))).toThrow('/0001/other')
})
