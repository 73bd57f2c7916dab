// @module-tag full
/** The web app on a page without TLS, where browsers hide some of their functions. */
import { chromium } from 'playwright-core'
import { expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { cleanUp } from '../support/temp.js'
import { CHROMIUM, hasBrowser, row } from './browser.js'
import { append, closeEditor, edit, save, stored } from './editing.js'

test.skipIf(!hasBrowser)('without TLS, a user uploads, edits and shares a file', async () => {
  const node = await spawnNode({ env: { DPS_API_ALLOWED_HOSTS: 'drive.test' } })
  const args = [
    '--no-sandbox',
    '--no-proxy-server',
    '--host-resolver-rules=MAP drive.test 127.0.0.1',
  ]
  const browser = await chromium.launch({ executablePath: CHROMIUM, args })
  cleanUp(() => browser.close())
  const page = await browser.newPage()
  const login = (await node.ok(['web', '--print'])).stdout.trim()
  await page.goto(login.replace('127.0.0.1', 'drive.test'))
  expect(await page.evaluate('isSecureContext')).toBe(false)
  const file = { name: 'a.txt', mimeType: 'text/plain', buffer: Buffer.from('a') }
  await page.locator('input[type=file]').first().setInputFiles(file)
  await edit(page, 'a.txt')
  await append(page, 'b')
  await save(page)
  expect(`${await stored(node, '/a.txt')}`).toBe('ab')
  await closeEditor(page)
  await row(page, 'a.txt').click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Share' }).click()
  await page.getByRole('button', { name: 'Create a link' }).click()
  await page.getByRole('button', { name: 'Copy the link' }).click()
  await page.getByText('Copied the link').waitFor()
  const field = page.getByLabel('Password (optional)')
  await field.press('ControlOrMeta+v')
  expect(await field.inputValue()).toMatch(/^http:\/\/drive\.test:\d+\/#share=/)
})
