// @module-tag full
/** One story: a photo library is uploaded, shared with a person and by link, and renamed. */
import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname, join } from 'node:path'
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { jpegTakenAt, photo, takeoutJson } from '../support/photos.js'
import { tempDir } from '../support/temp.js'
import {
  barriers,
  chooseFiles,
  closeBrowser,
  hasBrowser,
  logIn,
  openDrive,
  openPage,
  row,
} from './browser.js'

afterAll(closeBrowser)

const PASSWORD = 'a long password'
const button = (page: Page, name: string) => page.getByRole('button', { name, exact: true })

function takeoutExport(): string {
  const top = join(tempDir(), 'Takeout')
  const files = {
    'Photos from 2019/IMG_1.jpg': photo('dates/undated.jpg'),
    'Photos from 2019/IMG_1.jpg.supplemental-metadata.json': takeoutJson('2019-12-24T09:00:00Z'),
    'Summer/IMG_2.jpg': jpegTakenAt('2020:07:02'),
    'Summer/IMG_2.jpg.json': takeoutJson('2020-07-02T09:00:00Z'),
    'Summer/DSC_3.jpg': photo('dates/padded.jpg'),
    'Summer/DSC_3.dng': photo('dates/scan.tif'),
    'Summer/metadata.json': '{"title": "Summer"}',
  }
  for (const [name, content] of Object.entries(files)) {
    mkdirSync(dirname(join(top, name)), { recursive: true })
    writeFileSync(join(top, name), content)
  }
  return top
}

async function expectTimeline(page: Page): Promise<void> {
  // A phone hides the button of the current view.
  const toggle = page.getByRole('button', { name: 'Timeline', exact: true, includeHidden: true })
  if ((await toggle.getAttribute('aria-pressed')) !== 'true') await toggle.click()
  await page.getByText('3 items, including subfolders').waitFor()
  await expect
    .poll(() => page.locator('.day b').allTextContents())
    .toEqual(['4 July 2021', '2 July 2020', '24 December 2019'])
  expect(await barriers(page)).toEqual([])
}

test.skipIf(!hasBrowser).for(['desktop', 'phone'])(
  'a person and a guest still see the timeline after the folder is renamed (%s)',
  async (size) => {
    const isPhone = size === 'phone'
    const { node, page, errors } = await openDrive({ isPhone })
    await node.ok(['user', 'add', 'zoe', '--display-name', 'Zoë', '--password-stdin'], {
      input: `${PASSWORD}\n`,
    })
    await row(page, 'zoe').waitFor()
    const uploadFolder = page.getByRole('menuitem', { name: 'Upload a folder' })
    await chooseFiles(takeoutExport(), button(page, 'Add'), uploadFolder)
    const listed = async () => (await node.run(['find', '.'])).stdout.match(/\.\w+$/gm)
    await expect.poll(listed, { interval: 500 }).toHaveLength(7)

    const choose = async (command: string) => {
      await row(page, 'Takeout').click({ button: 'right' })
      await page.getByRole('menuitem', { name: command }).click()
    }
    await choose('Share')
    const dialog = page.getByRole('dialog', { name: 'Share “Takeout”' })
    await dialog.getByLabel('Add a person').selectOption('zoe')
    await dialog.getByLabel('Add as').selectOption('Viewer')
    await dialog.getByRole('button', { name: 'Add', exact: true }).click()
    await dialog.getByLabel('Access of Zoë').waitFor()
    await button(page, 'Create a link').click()
    const link = await dialog.getByText(/#share=/).innerText()
    expect(await barriers(page)).toEqual([])
    await page.keyboard.press('Escape')

    const person = await openPage(`${node.api}/#/Takeout`, { isPhone })
    await logIn(person.page, 'zoe', PASSWORD)
    await expectTimeline(person.page)
    const guest = await openPage(link, { isPhone })
    await expectTimeline(guest.page)

    await choose('Rename')
    await page.keyboard.press('Control+a')
    await page.keyboard.type('Our years')
    await page.keyboard.press('Enter')
    await row(page, 'Our years').waitFor()
    expect(await barriers(page)).toEqual([])

    // The person's page follows the folder without a reload.
    await expect.poll(() => decodeURI(person.page.url())).toContain('/Our years')
    await expectTimeline(person.page)
    await guest.page.reload()
    await guest.page.getByText('Our years').first().waitFor()
    await expectTimeline(guest.page)
    expect(errors).toEqual([])
  },
)
