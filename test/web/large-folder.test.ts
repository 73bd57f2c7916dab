// @module-tag full
/**
 * A folder with 100,000 entries. The browser gets the listing from the test, because making them
 * takes long.
 */
import { create, toJson } from '@bufbuild/protobuf'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { PathEntrySchema } from '../../src/wire/api/dps/api/v1/namespace_pb.js'
import { closeBrowser, hasBrowser, openDrive, row } from './browser.js'

afterAll(closeBrowser)

const ENTRIES = 100_000

function framed(message: object, flags = 0): Buffer {
  const text = Buffer.from(JSON.stringify(message))
  const header = Buffer.alloc(5)
  header[0] = flags
  header.writeUInt32BE(text.length, 1)
  return Buffer.concat([header, text])
}

async function answerListings(page: Page): Promise<void> {
  // The node sends every field, also an empty one.
  const empty = toJson(PathEntrySchema, create(PathEntrySchema), { alwaysEmitImplicit: true })
  const entries = Array.from({ length: ENTRIES }, (_, index) => {
    const name = index === ENTRIES / 2 ? 'Earlier.txt' : `File ${index}.txt`
    return {
      ...(empty as object),
      path: `/${name}`,
      name,
      kind: 'ENTRY_KIND_FILE',
      sizeBytes: `${index}`,
      version: '1',
    }
  })
  const body = Buffer.concat([framed({ entries, placements: [] }), framed({}, 2)])
  await page.route(/NamespaceService.ListPath/, (route) =>
    route.fulfill({ status: 200, contentType: 'application/connect+json', body }),
  )
}

test.skipIf(!hasBrowser)('a folder with 100,000 entries can be used like any other', async () => {
  const { page } = await openDrive()
  await page.getByText('Drop files or folders here').waitFor()
  await answerListings(page)
  await page.reload()

  await row(page, 'File 3.txt').click()
  await page.keyboard.press('End')
  await row(page, 'File 99999.txt').waitFor()
  await page.keyboard.press('e')
  await page.getByRole('row', { name: 'Earlier.txt', selected: true }).waitFor()
  await page.keyboard.press('Control+a')
  await page.getByText('100,000 of 100,000 selected').waitFor()
  expect(await page.getByRole('row').count(), 'only what is seen is in the page').toBeLessThan(60)
})
