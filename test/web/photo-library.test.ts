// @module-tag full
/** Companion files and the timeline in the web app. */
import { readFileSync } from 'node:fs'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { jpegTakenAt, photo, takeoutJson } from '../support/photos.js'
import { spawnNode, type TestNode } from '../support/processes.js'
import {
  barriers,
  closeBrowser,
  type Files,
  hasBrowser,
  openDrive,
  openPage,
  putFiles,
  row,
} from './browser.js'

afterAll(closeBrowser)

const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })
const days = (page: Page) => page.locator('.day b').allTextContents()
const namesIn = async (node: TestNode, folder: string) =>
  (await node.ok(['ls', folder])).stdout.match(/\S+\.(jpg|dng|json)\b/g)?.sort()

const LONG_NAME = `${'a very long name '.repeat(6)}.txt`

async function library(more: Files = {}): Promise<TestNode> {
  const node = await spawnNode()
  for (const folder of ['/photos/takeout', '/photos/camera']) await node.ok(['mkdir', '-p', folder])
  await putFiles(node, {
    '/photos/takeout/IMG_1.jpg': photo('dates/undated.jpg'),
    '/photos/takeout/IMG_1.jpg.supplemental-metadata.json': takeoutJson('2020-07-01T09:00:00Z'),
    '/photos/takeout/IMG_2.jpg': jpegTakenAt('2020:07:02'),
    '/photos/takeout/IMG_2.jpg.json': takeoutJson('2001-01-01T09:00:00Z'),
    '/photos/takeout/metadata.json': '{"title": "Summer"}',
    [`/photos/takeout/${LONG_NAME}`]: 'notes',
    '/photos/camera/DSC_1.jpg': photo('dates/padded.jpg'),
    '/photos/camera/DSC_1.dng': photo('dates/scan.tif'),
    '/photos/camera/DSC_1.jpg.json': takeoutJson('2001-01-01T09:00:00Z'),
    ...more,
  })
  return node
}

test.skipIf(!hasBrowser)('a Takeout album is shown by day, with one tile per photo', async () => {
  const { page, errors } = await openDrive({ node: await library() })
  await row(page, 'photos').dblclick()
  await row(page, 'takeout').dblclick()
  await expect.poll(() => page.getByRole('row').count()).toBe(6)
  await button(page, 'Grid').click()
  await expect.poll(() => days(page)).toEqual(['2 July 2020', '1 July 2020', 'Other files'])
  expect(await page.getByRole('row').count()).toBe(4)
  await row(page, 'IMG_1.jpg').getByText('2 files').waitFor()
  const tile = row(page, LONG_NAME)
  const [outer, inner] = [await tile.boundingBox(), await tile.locator('.name').boundingBox()]
  expect(inner!.width).toBeLessThan(outer!.width)
  await row(page, 'IMG_1.jpg').click()
  await page.getByRole('complementary').getByText('1 July 2020').waitFor()
  expect(await barriers(page)).toEqual([])

  await row(page, 'IMG_2.jpg').dblclick()
  await page.getByRole('dialog', { name: 'IMG_2.jpg' }).waitFor()
  await page.keyboard.press('ArrowRight')
  await page.getByRole('dialog', { name: 'IMG_1.jpg' }).waitFor()
  expect(await button(page, 'Next file').getAttribute('aria-disabled')).toBe('true')
  await button(page, 'JSON').click()
  await page.getByText('photoTakenTime').waitFor()
  expect(await barriers(page)).toEqual([])
  expect(errors).toEqual([])
})

test.skipIf(!hasBrowser)('an action on a photo covers its companions and counts them', async () => {
  const node = await library({ '/photos/camera/taken.dng': 'another file' })
  const { page } = await openDrive({ node })
  await button(page, 'Grid').click()
  await row(page, 'photos').dblclick()
  await row(page, 'camera').dblclick()
  const select = async (name: string) => {
    await row(page, name).click()
    await page.getByText('3 files selected').waitFor()
  }
  await select('DSC_1.jpg')
  await page.getByText('Acme Snap 3').waitFor()
  await page.getByText('4 July 2021, 10:00').waitFor()
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.keyboard.press('Control+s'),
  ])
  expect(readFileSync(await download.path(), 'latin1')).toMatch(/DSC_1\.dng.*DSC_1\.jpg\.json/s)

  const rename = async (name: string) => {
    await row(page, 'DSC_1.jpg').click()
    await page.keyboard.press('F2')
    await page.getByRole('textbox', { name: /New name/ }).fill(name)
    await page.keyboard.press('Enter')
  }
  await rename('taken.jpg')
  await page.getByText('An item named “taken.dng” already exists.').waitFor()
  // The name fits, but that of the JSON file is too long.
  await rename(`${'x'.repeat(250)}.jpg`)
  await page.getByText(/255/).waitFor()
  const original = ['DSC_1.dng', 'DSC_1.jpg', 'DSC_1.jpg.json', 'taken.dng']
  await expect.poll(() => namesIn(node, '/photos/camera')).toEqual(original)
  await rename('lake.jpg')
  await page.getByText('Renamed 3 files').waitFor()
  // A listing that was read between two of the renames may still arrive.
  await page.reload()
  await select('lake.jpg')
  await page.keyboard.press('Control+d')
  await page.getByText('Copied 3 files').waitFor()
  await select('lake 2.jpg')
  await page.keyboard.press('Delete')
  await page.getByText('3 files are in the trash').waitFor()
  const renamed = ['lake.dng', 'lake.jpg', 'lake.jpg.json']
  await expect.poll(() => namesIn(node, '/photos/camera')).toEqual([...renamed, 'taken.dng'])

  await select('lake.jpg')
  await page.keyboard.press('Control+x')
  await page.goBack()
  await row(page, 'takeout').waitFor()
  await button(page, 'Clear selection').click()
  await button(page, 'Move here').click()
  await page.getByText('Moved 3 files').waitFor()
  await select('lake.jpg')
  await row(page, 'lake.jpg').dragTo(row(page, 'camera'))
  await page.getByText('Moved 3 files to “camera”').waitFor()
  expect(await namesIn(node, '/photos/camera')).toEqual([...renamed, 'taken.dng'])
})

test.skipIf(!hasBrowser)(
  'files with one number but from different years are two items',
  async () => {
    const node = await spawnNode()
    await putFiles(node, {
      '/IMG_0001.jpg': jpegTakenAt('2008'),
      '/IMG_0001.dng': photo('dates/scan.tif'),
    })
    const { page } = await openDrive({ node })
    await button(page, 'Timeline').click()
    await page.getByText('2 items, including subfolders').waitFor()
    await button(page, 'Grid').click()
    await expect.poll(() => days(page)).toEqual([])
    await row(page, 'IMG_0001.dng').waitFor()
    await row(page, 'IMG_0001.jpg').click()
    await page.keyboard.press('Delete')
    await expect.poll(() => namesIn(node, '/')).toEqual(['IMG_0001.dng'])
  },
)

test.skipIf(!hasBrowser)('a rename that would separate companions is refused', async () => {
  const node = await spawnNode()
  await putFiles(node, {
    '/IMG_5.JPG': photo('small.jpg'),
    '/IMG_6.jpg': photo('small.jpg'),
    '/IMG_6.json': takeoutJson('2001-01-01T09:00:00Z'),
  })
  const { page } = await openDrive({ node })
  await button(page, 'Grid').click()
  await row(page, 'IMG_5.JPG').click()
  await page.keyboard.press('F2')
  await page.getByRole('textbox', { name: /New name/ }).fill('IMG_6.JPG')
  await page.keyboard.press('Enter')
  await page.getByText('This name would separate “IMG_6.json” from “IMG_6.jpg”.').waitFor()
  expect((await node.ok(['ls', '/'])).stdout).toContain('IMG_5.JPG')
})

test.skipIf(!hasBrowser)('search results show single files instead of partial items', async () => {
  const { page } = await openDrive({ node: await library() })
  await button(page, 'Grid').click()
  await page.getByRole('searchbox').fill('DSC_1.jpg')
  await row(page, 'DSC_1.jpg.json').waitFor()
  expect(await page.getByRole('row').count()).toBe(2)
})

test.skipIf(!hasBrowser)('the Share dialog says that a link omits the companions', async () => {
  const { page } = await openDrive({ node: await library() })
  await button(page, 'Timeline').click()
  await row(page, 'DSC_1.jpg').click()
  await page.keyboard.press('Control+e')
  await page.getByText('A link covers only DSC_1.jpg, not its 2 companion files.').waitFor()
})

test.skipIf(!hasBrowser).for([false, true])(
  'the owner and a guest can scroll through the timeline (phone: %s)',
  async (isPhone) => {
    const old = Array.from({ length: 130 }, (_, at) => [`/photos/${at}.jpg`, jpegTakenAt('2010')])
    const node = await library({
      ...Object.fromEntries(old),
      '/photos/oldest.jpg': jpegTakenAt('2005'),
    })
    const link = /\S+#share=\S+/.exec((await node.ok(['share', '/photos'])).stdout)![0]
    const owner = await openDrive({ node, isPhone })
    await button(owner.page, 'Timeline').click()
    const guest = await openPage(link, { isPhone })
    await button(guest.page, 'Timeline').click()
    for (const { page, errors } of [owner, guest]) {
      await page.getByText('134 items, including subfolders').waitFor()
      expect(await page.getByText(/^\d+ items, \d/).count()).toBe(0)
      const newest = ['4 July 2021', '2 July 2020', '1 July 2020']
      expect((await days(page)).slice(0, 3)).toEqual(newest)
      await page.getByText('RAW', { exact: true }).waitFor()
      expect(await barriers(page)).toEqual([])
      await page.mouse.move(250, 600)
      const scrolled = () => page.mouse.wheel(0, 5000).then(() => days(page))
      await expect.poll(scrolled).toContain('2 March 2005')
      await page.getByLabel('Jump to year').selectOption('2005')
      await expect.poll(() => days(page)).toEqual(['2 March 2005'])
      await page.getByLabel('Jump to year').selectOption('Newest')
      // A guest's page checks for a session, which fails.
      expect(errors.filter((error) => !error.includes('401'))).toEqual([])
    }

    await guest.page.getByRole('button', { name: 'DSC_1.jpg' }).click()
    const [download] = await Promise.all([
      guest.page.waitForEvent('download'),
      button(guest.page, 'Download 3 files').click(),
    ])
    expect(readFileSync(await download.path(), 'latin1')).toContain('DSC_1.dng')

    await putFiles(node, { '/photos/camera/new.jpg': jpegTakenAt('2022') })
    await row(owner.page, 'new.jpg').waitFor()
    await node.ok(['rm', '-r', '/photos/camera'])
    await expect.poll(async () => (await days(owner.page))[0]).toBe('2 July 2020')
  },
)
