// @module-tag full
/** The size of what a browser downloads before it can show the drive. */
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { closeBrowser, hasBrowser, openDrive, putFiles, row } from './browser.js'

afterAll(closeBrowser)

/** The first load may be a tenth larger than the 253 KB that it was before the app had an editor. */
const FIRST_LOAD_BYTES_MAX = 1.1 * 253_000

test.skipIf(!hasBrowser)('the first load stays small, and includes no editor', async () => {
  const node = await spawnNode()
  await putFiles(node, { '/note.md': '# Note' })
  const { page } = await openDrive({ node })
  await row(page, 'note.md').waitFor()
  // Everything that has crossed the network, as it was compressed, including the API's responses.
  const loads = await page.evaluate(() =>
    ['navigation', 'resource']
      .flatMap((type) => performance.getEntriesByType(type) as PerformanceResourceTiming[])
      .map(({ name, transferSize }) => ({ name, transferSize })),
  )
  const bytes = loads.reduce((sum, { transferSize }) => sum + transferSize, 0)
  expect(bytes).toBeGreaterThan(100_000)
  expect(bytes).toBeLessThanOrEqual(FIRST_LOAD_BYTES_MAX)
  expect(loads.filter(({ name }) => /editor|text-preview/.test(name))).toEqual([])
})
