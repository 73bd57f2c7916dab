// @module-tag full
/** Versions, stars, patterns and cold files in the drive. */
import { readFileSync } from 'node:fs'
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import { TestVault, VAULT } from '../support/vault-commands.js'
import {
  barriers,
  closeBrowser,
  hasBrowser,
  openDrive,
  openPage,
  pageHeaders,
  putFiles,
  row,
} from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)(
  'a limited user finds a file by pattern, reads its old version, and sees her stars in every browser',
  async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/home'])
    await putFiles(node, {
      '/home/plan.txt': 'the first plan',
      '/home/tax.pdf': 'a',
      '/secret.pdf': 'b',
    })
    const { password } = JSON.parse(
      (await node.ok(['user', 'add', 'mira', '--path', '/home', '--json'])).stdout,
    )
    const logIn = async (stars: string[]) => {
      const { page } = await openPage(node.api)
      await page.evaluate(`localStorage.stars = '${JSON.stringify(stars)}'`)
      await page.getByLabel('Name').fill('mira')
      await page.getByLabel('Password').fill(password)
      await page.getByRole('button', { name: 'Log in' }).click()
      return page
    }
    const page = await logIn(['/home/tax.pdf', '/home/gone', '/secret.pdf'])
    await expect.poll(() => page.evaluate('localStorage.stars')).toBe('["/secret.pdf"]')
    await page.getByPlaceholder('Search').fill('*.pdf')
    await row(page, 'tax.pdf').getByTitle('Starred').waitFor()
    expect(await page.getByRole('row', { name: /\./ }).count()).toBe(1)
    for (const body of ['the second plan', 'the third plan'])
      await page.request.put(`${node.api}/v1/files/home/plan.txt`, {
        data: body,
        headers: await pageHeaders(page),
      })
    await page.getByPlaceholder('Search').fill('p?an.*')
    await row(page, 'plan.txt').click()
    const details = page.getByRole('complementary', { name: 'Details' })
    await details.getByText('15 B · by mira').waitFor()
    expect((await node.ok(['versions', '/home/plan.txt'])).stdout).toMatch(
      /15 B +mira +replaced .* by mira/,
    )
    const saving = page.waitForEvent('download')
    await details.getByRole('button', { name: 'Download the version' }).first().click()
    expect(readFileSync(await (await saving).path(), 'utf8')).toBe('the second plan')
    await details.getByRole('button', { name: 'View the version' }).last().click()
    await page.getByRole('dialog').getByText('the first plan').waitFor()
    await page.keyboard.press('Escape')
    expect(await barriers(page)).toEqual([])

    await node.ok(['mv', '/home/tax.pdf', '/home/paid.pdf'])
    const other = await logIn([])
    await other.getByRole('link', { name: 'Starred' }).click()
    await row(other, 'paid.pdf').click({ button: 'right' })
    await other.getByRole('menuitem', { name: 'Remove from Starred' }).click()
    await other.getByText('No starred items yet').waitFor()
  },
)

test.skipIf(!hasBrowser)('cold files are marked, and the dashboard shows the vault', async () => {
  const node = await spawnNode()
  await putFiles(node, { '/old.zip': 'old'.repeat(500_000), '/warm.txt': 'warm' })
  await new TestVault().addTo(node)
  await node.ok([
    'policy',
    'set',
    'archive',
    '--replicas',
    '1',
    '--cold-after',
    '1s',
    '--vault',
    VAULT,
  ])
  await node.ok(['policy', 'apply', '/old.zip', 'archive'])
  await expect
    .poll(async () => JSON.parse((await node.ok(['vault', 'ls', '--json'])).stdout).coldFiles)
    .toBe(1)
  const { page, errors } = await openDrive({ node })
  await row(page, 'old.zip').getByText('Cold').click()
  await page.getByText(`Moved to cold storage (“${VAULT}”)`).waitFor()
  expect(await row(page, 'warm.txt').getByText('Cold').count()).toBe(0)
  await page.goto(`${node.api}/#system`)
  await page.getByRole('heading', { name: 'Vaults' }).waitFor()
  await page.getByText('only the backup remains').waitFor()
  await page.getByText('1 cold file (').scrollIntoViewIfNeeded()
  expect(await page.locator('body').innerText()).not.toMatch(
    /zone|\b1 (files|nodes|machines|copies)/i,
  )
  expect(await barriers(page)).toEqual([])
  expect(errors).toEqual([])
})
