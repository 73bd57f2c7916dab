/** Whose public URL a member without one uses in share links. */
import { expect, test } from 'vitest'
import { memberPublicUrl } from '../../src/node/member-url.js'

const URL = 'https://drive.example.org'

/** Chooses among members whose reports arrive only once they are asked for. */
function choose(...others: { url: string; [field: string]: unknown }[]) {
  const records = others.map((each, i) => ({ peerId: `${i}`, state: 'online', ...each }))
  const pulled = new Set<string>()
  return memberPublicUrl({
    members: { records, others: () => records.map(({ peerId }) => peerId) },
    reports: {
      of: (id: string) =>
        pulled.has(id) ? { machine: { publicUrl: others[+id]!.url } } : undefined,
      pull: async (ids: string[]) => ids.forEach((id) => void pulled.add(id)),
    },
  } as never)
}

test('a machine that is always on is preferred to a spare', async () => {
  const spare = { url: 'https://spare.example.org', kind: 'part-time' }
  expect(await choose(spare, { url: '' }, { url: URL })).toBe(URL)
  expect(await choose(spare, { url: '' })).toBe(spare.url)
})

test.each([
  { state: 'suspect' },
  { state: 'offline' },
  { state: 'removed' },
  { leaving: true },
  { draining: true },
  { url: 'http://localhost:8080' },
  { url: 'http://[::1]' },
  { url: 'javascript:alert(1)' },
])('a member with %j is not used', async (fields) => {
  expect(await choose({ url: URL, ...fields })).toBeUndefined()
})
