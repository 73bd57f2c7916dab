// @module-tag full
/** The web app in a real browser, with a real node behind it. */
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { afterAll, expect, test } from 'vitest'
import { eventually, tempDir } from '../support/temp.js'
import { barriers, closeBrowser, dropFiles, hasBrowser, openDrive, row } from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)('a user logs in and works with files', async () => {
  const { node, page, errors } = await openDrive()
  const area = page.getByText('Drop files or folders here')
  await area.waitFor()
  expect(page.url(), 'the login is not in the history').not.toContain('login')
  await page.getByRole('button', { name: 'Show the command' }).click()
  await page.getByRole('img', { name: 'QR code' }).waitFor()
  await page.getByText(/^dps-node cluster join dpsjoin1\w+$/).waitFor()
  expect(await barriers(page)).toEqual([])

  const folder = join(tempDir(), 'Plans')
  const text = 'three nodes, one drive\n'
  mkdirSync(join(folder, '2026'), { recursive: true })
  writeFileSync(join(folder, '2026', 'House.txt'), text)
  writeFileSync(join(folder, '..', 'Note.txt'), text)
  await dropFiles(area, [folder, join(folder, '..', 'Note.txt')])
  await row(page, 'Note.txt').waitFor()
  await row(page, 'Plans').waitFor()
  expect((await node.ok(['cat', '/Plans/2026/House.txt'])).stdout).toBe(text)
  expect(await barriers(page)).toEqual([])

  await page.keyboard.press('?')
  await page.getByRole('dialog', { name: 'Keyboard shortcuts' }).waitFor()
  expect(await barriers(page)).toEqual([])
  await page.keyboard.press('Escape')
  await row(page, 'Note.txt').dblclick()
  await page.getByRole('dialog').getByText('three nodes').waitFor()
  expect(await barriers(page)).toEqual([])
  const [download] = await Promise.all([
    page.waitForEvent('download'),
    page.getByRole('dialog').getByRole('button', { name: 'Download' }).click(),
  ])
  expect(readFileSync(await download.path(), 'utf8')).toBe(text)
  await page.keyboard.press('Escape')

  await row(page, 'Note.txt').click()
  await page.getByRole('heading', { name: 'Stored on' }).waitFor()
  expect(await barriers(page)).toEqual([])
  await page.keyboard.press('F2')
  await page.keyboard.type('My idel')
  await page.keyboard.press('ArrowLeft')
  await page.keyboard.type('a')
  await page.keyboard.press('Enter')
  await row(page, 'My ideal.txt').waitFor()

  await page.getByRole('button', { name: 'Add', exact: true }).click()
  await page.getByRole('menuitem', { name: 'New folder' }).click()
  await page.getByRole('textbox', { name: 'New name for New folder' }).fill('Quotes')
  await page.keyboard.press('Enter')
  await row(page, 'Quotes').dblclick()
  await page.getByText('Nothing in “Quotes” yet').waitFor()

  await node.ok(['mkdir', '/Quotes/2027'])
  await row(page, '2027').waitFor()
  await dropFiles(page.getByRole('link', { name: 'Plans' }), [join(folder, '..', 'Note.txt')])
  await eventually('the file is in the folder at the side', async () =>
    (await node.ok(['ls', '/Plans'])).stdout.includes('Note.txt'),
  )
  await page.goBack()

  await page.keyboard.press('/')
  await page.keyboard.type('txt HOUSE')
  await row(page, 'House.txt').getByText('in 2026').waitFor()
  expect(await barriers(page)).toEqual([])
  await page.keyboard.press('Escape')

  await row(page, 'My ideal.txt').click()
  await page.keyboard.press('Delete')
  await row(page, 'My ideal.txt').waitFor({ state: 'detached' })
  await page.getByRole('button', { name: 'Undo' }).click()
  await row(page, 'My ideal.txt').click()
  await page.keyboard.press('Delete')
  await page.getByRole('link', { name: 'Trash' }).click()
  await page.getByRole('button', { name: 'Restore My ideal.txt' }).click()
  await page.getByText('Restored “My ideal.txt”').waitFor()
  expect(await barriers(page)).toEqual([])
  await page.getByRole('link', { name: 'Drive' }).first().click()
  await row(page, 'My ideal.txt').click()
  await page.keyboard.press('Control+d')
  await row(page, 'My ideal 2.txt').waitFor()

  writeFileSync(join(folder, '..', 'My ideal.txt'), 'changed')
  await node.ok(['put', join(folder, '..', 'My ideal.txt'), '/'])
  await page.getByRole('button', { name: 'Restore' }).click()
  await eventually('the earlier version is back', async () => {
    return (await node.ok(['cat', '/My ideal.txt'])).stdout === text
  })

  await page.keyboard.press('Delete')
  await eventually('the file is removed', async () => {
    const { stdout } = await node.ok(['ls', '/'])
    return stdout.includes('Quotes') && !stdout.includes('ideal.txt')
  })
  expect(errors).toEqual([])
})

test.skipIf(!hasBrowser)('copies get unused names, and the trash shows icons', async () => {
  const { node, page, errors } = await openDrive()
  const folder = tempDir()
  const names = ['Plan.png', 'Plan 2.png']
  for (const name of names) {
    writeFileSync(join(folder, name), name)
    await node.ok(['put', join(folder, name), '/'])
  }
  await row(page, 'Plan 2.png').click()
  await page.keyboard.press('Control+a')
  await page.keyboard.press('Control+d')
  await row(page, 'Plan 3.png').waitFor()
  await row(page, 'Plan 4.png').waitFor()

  await row(page, 'Plan.png').click()
  await page.keyboard.press('Delete')
  const undo = page.getByRole('button', { name: 'Undo' })
  await undo.waitFor()
  await page.keyboard.press('Control+Shift+z')
  expect(await undo.isVisible(), 'only Ctrl+Z undoes').toBe(true)
  await page.getByRole('link', { name: 'Trash' }).click()
  const deleted = page.getByRole('listitem').filter({ hasText: 'Plan.png' })
  await deleted.locator('use[href="#image"]').waitFor({ state: 'attached' })

  await node.ok(['put', '-', '/sealed.txt'], { input: 'sealed' })
  await node.ok(['history', 'seal'])
  await node.ok(['rm', '/sealed.txt'])
  await page.getByRole('button', { name: 'Empty the trash' }).click()
  await page.getByText('This also removes 1 file from the history').waitFor()
  await page.getByRole('button', { name: 'Delete, but keep history' }).click()
  await deleted.waitFor({ state: 'detached' })
  await page.getByRole('listitem').filter({ hasText: 'sealed.txt' }).waitFor()
  await page.getByRole('button', { name: 'Empty the trash' }).click()
  await page.getByRole('button', { name: 'Delete permanently' }).click()
  await page.getByText('Nothing in the trash').waitFor()

  await page.getByRole('link', { name: 'Protect your files' }).click()
  await page.getByRole('button', { name: 'Add a second machine' }).click()
  await page.getByRole('button', { name: 'Show the command' }).click()
  await page.getByRole('figure').waitFor()
  expect(await barriers(page)).toEqual([])
  await page
    .getByText('Don’t need this invitation?')
    .getByRole('button', { name: 'Revoke it' })
    .click()
  await page.getByRole('figure').waitFor({ state: 'detached' })
  const open = await node.ok(['cluster', 'invitation', 'ls', '--json'])
  expect(open.stdout.trim().split('\n'), 'that of the first page').toHaveLength(1)
  expect(errors).toEqual([])
})
