// @module-tag full
/** Everyday work with a note, from finding it to restoring it. */
import type { Page } from 'playwright-core'
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { barriers, closeBrowser, hasBrowser, openDrive, putFiles, row } from './browser.js'
import { append, button, closeEditor, save, stored, textArea } from './editing.js'

afterAll(closeBrowser)

const NOTE = '# Trip\n\nPack the tent.\n'

test.skipIf(!hasBrowser).each([
  { size: 'desktop', isPhone: false },
  { size: 'phone', isPhone: true },
])(
  'at $size size, a user finds a note, edits it in two tabs, moves it and restores it',
  async ({ isPhone }) => {
    const node = await spawnNode()
    for (const folder of ['/notes', '/archive']) await node.ok(['mkdir', folder])
    await putFiles(node, { '/notes/Trip.md': NOTE })
    const read = async (path: string) => `${await stored(node, path)}`
    const { page, errors } = await openDrive({ node, isPhone })
    const expectAccessible = async (tab: Page) => {
      expect(await barriers(tab)).toEqual([])
      expect(await tab.evaluate(() => document.documentElement.scrollWidth <= innerWidth)).toBe(
        true,
      )
    }
    const choose = async (name: string, action: RegExp) => {
      await row(page, name).click({ button: 'right' })
      await page.getByRole('menuitem', { name: action }).click()
    }

    await row(page, 'notes').waitFor()
    const second = await page.context().newPage()
    second.on('pageerror', (error) => errors.push(String(error)))
    for (const tab of [page, second]) {
      await tab.goto(`${node.api}/#/archive`)
      await tab.getByRole('heading', { name: 'archive', level: 1 }).waitFor()
      await tab.locator('.search').click()
      await tab.getByRole('searchbox').fill('trip')
      await (isPhone ? row(tab, 'Trip.md').tap() : row(tab, 'Trip.md').dblclick())
      await tab.getByRole('dialog').getByText('Pack the tent.').waitFor()
      if (tab === page) await expectAccessible(tab)
      await button(tab, 'Edit').click()
      await textArea(tab).waitFor()
    }
    await append(page, 'Buy tickets.')
    await append(second, 'Call the hotel.')
    await save(page)
    await expectAccessible(page)
    await button(second, 'Save').click()
    await button(second, 'Compare').click()
    const marked = () => second.locator('mark').allTextContents()
    await expect.poll(marked).toEqual(['Buy tickets.\n', 'Call the hotel.\n'])
    await expectAccessible(second)
    await save(second, 'Save as a copy')
    expect(await read('/notes/Trip.md')).toBe(`${NOTE}Buy tickets.`)
    expect(await read('/notes/Trip 2.md')).toBe(`${NOTE}Call the hotel.`)
    await second.close()
    await closeEditor(page)

    await choose('Trip.md', /^Move/)
    const picker = page.getByRole('dialog', { name: /^Move / })
    await picker.getByRole('button', { name: 'Drive' }).click()
    await picker.getByRole('option', { name: 'archive' }).click()
    await expectAccessible(page)
    await picker.getByRole('button', { name: 'Move here' }).click()
    await page.getByText('Moved “Trip.md” to “archive”').waitFor()

    await page.getByRole('searchbox').fill('')
    await row(page, 'Trip 2.md').waitFor({ state: 'detached' })
    await (isPhone ? choose('Trip.md', /^Details/) : row(page, 'Trip.md').click())
    await button(page, 'Restore').waitFor()
    await expectAccessible(page)
    await button(page, 'Restore').click()
    await page.getByText('Restored “Trip.md”').waitFor()
    expect(await read('/archive/Trip.md')).toBe(NOTE)
    expect(errors.filter((error) => !/^Failed to load resource/.test(error))).toEqual([])
  },
  240_000,
)
