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
  logIn,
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

/** Returns a picture that looks the same, but is not identical. */
const variantOf = (jpeg: Buffer, text: string) => Buffer.concat([jpeg, Buffer.from(text)])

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
  expect(await page.locator('.tile .companions').count()).toBe(0)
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
    const old = Array.from({ length: 130 }, (_, at) => [
      `/photos/${at}.jpg`,
      variantOf(jpegTakenAt('2010'), `${at}`),
    ])
    const node = await library({
      ...Object.fromEntries(old),
      '/photos/takeout/copy.jpg': variantOf(jpegTakenAt('2010'), '0'),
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

const YEAR = '/in/Photos from 2021'
const ALBUM = '/in/Summer'
const PASSWORD = 'a long password'

/** A Takeout export with three photos, which are in their year's folder and in an album. */
async function takeout(more: Files = {}): Promise<TestNode> {
  const node = await spawnNode()
  const files: Files = {}
  for (const folder of [YEAR, ALBUM]) {
    await node.ok(['mkdir', '-p', folder])
    for (const day of [1, 2, 3]) {
      files[`${folder}/IMG_${day}.jpg`] = jpegTakenAt(`2021:07:0${day}`)
      files[`${folder}/IMG_${day}.jpg.json`] = takeoutJson(`2021-07-0${day}T09:00:00Z`)
    }
  }
  await putFiles(node, { ...files, ...more })
  return node
}

const filesOfDay = (...days: number[]) =>
  days.flatMap((day) => [`IMG_${day}.jpg`, `IMG_${day}.jpg.json`])

test.skipIf(!hasBrowser)(
  'identical photos are one tile, whose actions name their files',
  async () => {
    const node = await takeout()
    const { page, errors } = await openDrive({ node })
    await button(page, 'Timeline').click()
    await page.getByText('3 items, including subfolders').waitFor()
    expect(await page.getByRole('row').count()).toBe(3)
    expect(await page.locator('.day', { hasText: '1 photo' }).count()).toBe(3)

    await row(page, 'IMG_1.jpg').click()
    await page.getByRole('complementary').getByText(`${ALBUM}/IMG_1.jpg`).waitFor()
    await Promise.all([page.waitForEvent('download'), page.keyboard.press('Control+s')])
    await page.getByText(`Downloading 2 files from ${YEAR}, without 1 identical copy`).waitFor()
    await row(page, 'IMG_1.jpg').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Add to Starred' }).click()
    await page.getByText(`Starred ${YEAR}/IMG_1.jpg, but not 1 identical copy`).waitFor()
    await page.keyboard.press('Control+e')
    const covered = `${YEAR}/IMG_1.jpg, not its 1 companion file or its 1 identical copy.`
    await page.getByText(`A link covers only ${covered}`).waitFor()
    await page.getByText('may contain the location').waitFor()
    await button(page, 'Create a link').click()
    await page.getByText(/#share=/).waitFor()
    await button(page, 'Close').click()

    await row(page, 'IMG_2.jpg').click({ modifiers: ['Control'] })
    await page.keyboard.press('Delete')
    const question = page.getByRole('dialog', { name: 'Delete: which copies?' })
    await question.getByRole('button', { name: 'Delete 8 files' }).waitFor()
    await question.getByRole('checkbox', { name: YEAR }).uncheck()
    expect(await barriers(page)).toEqual([])
    await button(page, 'Delete 4 files').click()
    await expect.poll(() => namesIn(node, ALBUM)).toEqual(filesOfDay(3))
    expect(await namesIn(node, YEAR)).toEqual(filesOfDay(1, 2, 3))

    await row(page, 'IMG_3.jpg').click()
    await button(page, 'Move').click()
    await page.getByRole('radio', { name: ALBUM }).check()
    await button(page, 'Move 2 files').click()
    await page.getByText('Already in “Summer”').waitFor()
    await button(page, 'Cancel').click()
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    await page.keyboard.press('Control+x')
    await page.getByRole('radio', { name: ALBUM }).check()
    await page.keyboard.press('Enter')
    await page.getByRole('dialog').waitFor({ state: 'detached' })
    await button(page, 'Clear selection').click()
    await page.getByRole('toolbar', { name: 'Clipboard' }).getByText(/here/).click()
    await expect.poll(() => namesIn(node, '/')).toEqual(filesOfDay(3))
    expect(await namesIn(node, YEAR)).toEqual(filesOfDay(1, 2, 3))

    await page.getByRole('link', { name: 'Links' }).click()
    await page.getByRole('button', { name: /^Change the link/ }).click()
    await page.getByText('may contain the location').waitFor()
    expect(errors).toEqual([])
  },
)

test.skipIf(!hasBrowser)('Delete leaves the copies that are read-only, and says so', async () => {
  const node = await takeout()
  const folders = ['--path', ALBUM, '--read-path', YEAR]
  await node.ok(['user', 'add', 'zoe', ...folders, '--password-stdin'], { input: `${PASSWORD}\n` })
  const { page } = await openPage(`${node.api}/#/in`)
  await logIn(page, 'zoe', PASSWORD)
  await button(page, 'Timeline').click()
  await row(page, 'IMG_3.jpg').dblclick()
  const viewer = page.getByRole('dialog', { name: 'IMG_3.jpg' })
  await viewer.getByRole('button', { name: 'Delete' }).click()
  const readOnly = page.getByRole('checkbox', { name: /Photos from 2021.*read-only for you/ })
  expect([await readOnly.isDisabled(), await readOnly.isChecked()]).toEqual([true, false])
  expect(await barriers(page)).toEqual([])
  await button(page, 'Delete 2 files').click()
  await page.getByRole('dialog', { name: 'IMG_2.jpg' }).waitFor()
  await expect.poll(() => namesIn(node, ALBUM)).toEqual(filesOfDay(1, 2))

  await button(page, 'Close').click()
  await row(page, 'IMG_3.jpg').dblclick()
  await viewer.getByRole('button', { name: 'Add to Starred' }).waitFor()
  expect(await viewer.getByRole('button', { name: 'Delete' }).count()).toBe(0)
  await page.keyboard.press('Delete')
  await viewer.getByText('is read-only for you').waitFor()
  expect(await namesIn(node, YEAR)).toEqual(filesOfDay(1, 2, 3))
})

test.skipIf(!hasBrowser)('an edited photo is shown and shared as it was edited', async () => {
  const edited = variantOf(jpegTakenAt('2021:07:01'), 'edited')
  const node = await takeout({ [`${ALBUM}/IMG_1-edited.jpg`]: edited })
  const link = /\S+#share=\S+/.exec((await node.ok(['share', '/in'])).stdout)![0]
  const [{ page: owner }, { page: guest }] = [await openDrive({ node }), await openPage(link)]
  for (const page of [owner, guest]) {
    await button(page, 'Timeline').click()
    await page.getByText('3 items, including subfolders').waitFor()
    const tile = page.locator('.tile, .photo').filter({ hasText: 'Edited' })
    expect(await tile.locator('img').getAttribute('src')).toContain('IMG_1-edited.jpg')
    await (page === owner ? tile.dblclick() : tile.click())
    await page.getByRole('dialog').getByRole('img', { name: 'IMG_1-edited.jpg' }).waitFor()
  }
  expect(await guest.getByRole('button', { name: /Share|Star|Delete/ }).count()).toBe(0)
  for (const name of ['IMG_1-edited.jpg', 'IMG_1.jpg']) {
    await owner.getByRole('dialog', { name }).getByRole('button', { name: 'Share' }).click()
    const dialog = owner.getByRole('dialog', { name: `Share “${name}”` })
    await dialog.getByRole('button', { name: 'Close' }).click()
    await button(owner, 'JPG').click()
  }
})

test.skipIf(!hasBrowser).for([false, true])(
  'the viewer stars, shares and deletes the current file, but no earlier version (phone: %s)',
  async (isPhone) => {
    const node = await spawnNode()
    await putFiles(node, { '/a.jpg': jpegTakenAt('2001'), '/b.jpg': jpegTakenAt('2002') })
    await putFiles(node, { '/b.jpg': jpegTakenAt('2003') })
    const { page, errors } = await openDrive({ node, isPhone })
    const viewer = (name: string) => page.getByRole('dialog', { name, exact: true })
    const action = (name: string) => page.locator('.viewer').getByRole('button', { name })
    await (isPhone ? row(page, 'a.jpg').tap() : row(page, 'a.jpg').dblclick())
    await action('Add to Starred').click()
    await action('Remove from Starred').waitFor()
    expect(await barriers(page)).toEqual([])

    // Keys in the dialog on top must not reach the viewer.
    await action('Share').click()
    await button(page, 'Create a link').click()
    await page.getByLabel('Password (optional)').fill('a password')
    for (const key of ['ArrowRight', 'Space', 'Delete', 'Escape']) await page.keyboard.press(key)
    await viewer('Share “a.jpg”').waitFor({ state: 'detached' })

    await viewer('a.jpg').getByRole('button', { name: 'Delete' }).click()
    await viewer('b.jpg').getByText('“a.jpg” is in the trash').waitFor()
    await expect.poll(() => namesIn(node, '/')).toEqual(['b.jpg'])
    expect(await barriers(page)).toEqual([])
    await action('Undo').click()
    await expect.poll(() => namesIn(node, '/')).toEqual(['a.jpg', 'b.jpg'])
    await action('Close').click()

    if (isPhone) return
    await row(page, 'b.jpg').click()
    await page.getByRole('button', { name: /^View the version/ }).click()
    await viewer('b.jpg').getByText('Earlier version').waitFor()
    expect(await page.locator('.viewer-actions').count()).toBe(0)
    expect(errors).toEqual([])
  },
)
