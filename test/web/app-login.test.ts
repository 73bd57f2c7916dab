// @module-tag full
/** How Nextcloud's apps get their tokens from the web app. */
import { readFileSync } from 'node:fs'
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import {
  barriers,
  closeBrowser,
  hasBrowser,
  logIn,
  openDrive,
  openPage,
  pageHeaders,
  row,
} from './browser.js'

afterAll(closeBrowser)

test.skipIf(!hasBrowser)(
  'a user logs in, sees who is asking, and grants access; other pages can’t',
  async () => {
    const node = await spawnNode()
    const added = await node.ok(['user', 'add', 'mira', '--role', 'reader', '--json'])
    const headers = { 'user-agent': 'Google Pixel 8 (Android)' }
    const begun = await fetch(`${node.api}/index.php/login/v2`, { method: 'POST', headers })
    const { login, poll } = JSON.parse(await begun.text())
    const ask = () => fetch(poll.endpoint, { method: 'POST', body: `token=${poll.token}` })
    const { page } = await openPage(login, { width: 390, height: 800 })
    await page.getByLabel('Name').fill('mira')
    await page.getByLabel('Password').fill(JSON.parse(added.stdout).password)
    await page.getByRole('button', { name: 'Log in' }).click()
    await page.getByText('Google Pixel 8 (Android) and is connecting from 127.0.0.1').waitFor()
    await page.getByText('The app can view files, but it can’t upload').waitFor()
    expect(await barriers(page)).toEqual([])

    const cookies = await page.context().cookies()
    const cookie = cookies.map(({ name, value }) => `${name}=${value}`).join('; ')
    const { origin: _, ...pageKey } = await pageHeaders(page)
    const callFrom = async (from: object, method: string) => {
      const answer = await fetch(`${node.api}/dps.api.v1.DeviceService/${method}`, {
        method: 'POST',
        headers: { cookie, ...pageKey, 'content-type': 'application/json', ...from },
        body: JSON.stringify({ ticket: login.split('=')[1] }),
      })
      return answer.status
    }
    expect(await callFrom({ origin: node.api }, 'ShowAppLogin')).toBe(200)
    expect(await callFrom({ origin: 'http://127.0.0.1:1' }, 'AddAppDevice')).toBe(403)
    expect(await callFrom({}, 'AddAppDevice')).toBe(401)
    expect((await ask()).status).toBe(404)

    // A login by OpenID ends at this address.
    await page.goto(node.api)
    await page.getByRole('button', { name: 'Grant access' }).click()
    await page.getByText('Access granted').waitFor()
    expect(await (await ask()).json()).toMatchObject({ loginName: 'mira' })
    await page.goto(login)
    await page.reload()
    await page.getByText('This login request is no longer valid').waitFor()
    await page.getByRole('link', { name: 'Open the drive' }).click()
    await page.goto(`${node.api}/#devices`)
    await page.getByRole('button', { name: 'Remove Google-Pixel-8' }).waitFor()
  },
)

test.skipIf(!hasBrowser)('the page that grants access says where the app may write', async () => {
  const node = await spawnNode()
  const added = await node.ok(['user', 'add', 'mira', '--json'])
  const begun = await fetch(`${node.api}/index.php/login/v2`, { method: 'POST' })
  const { login } = JSON.parse(await begun.text())
  const hint = 'The app can add files only in'

  const { page: owner } = await openDrive({ node })
  await row(owner, 'mira').waitFor()
  await owner.goto(login)
  await owner.reload()
  await owner.getByLabel('Belongs to').waitFor()
  expect(await owner.getByText(hint).count()).toBe(0)
  await owner.getByRole('button', { name: 'Grant access' }).click()
  expect((await node.ok(['device', 'ls'])).stdout, 'the owner must choose a person').toBe('')
  await owner.getByLabel('Belongs to').selectOption('mira')
  await owner.getByText(`${hint} /mira.`).waitFor()

  const { page } = await openPage(login, { isPhone: true })
  await logIn(page, 'mira', JSON.parse(added.stdout).password)
  await page.getByText(`${hint} /mira.`).waitFor()
  expect(await barriers(page)).toEqual([])
  await page.getByLabel('Limit to these folders').fill('/mira/phone')
  await page.getByText(`${hint} /mira/phone.`).waitFor()
  await page.getByRole('button', { name: 'Grant access' }).click()
  await page.getByText('Access granted').waitFor()
  await page.getByText(`${hint} /mira/phone.`).waitFor()
})

test.skipIf(!hasBrowser)('a phone logs in with the QR code, and gets previews', async () => {
  const node = await spawnNode({ env: { DPS_API_PUBLIC_URL: 'https://drive.example.org' } })
  await node.ok(['mkdir', '/photos'])
  const login = new URL((await node.ok(['web', '--print'])).stdout.trim())
  const { page, errors } = await openPage(`${node.api}/${login.hash}`)
  await page.getByRole('link', { name: 'Devices' }).click()
  await page.getByRole('button', { name: 'Add a device' }).click()
  await page.getByLabel('Name').fill('phone')
  await page.getByRole('button', { name: 'Show the QR code' }).click()
  await page.getByText('Scan it with the Nextcloud app').waitFor()
  expect(await barriers(page)).toEqual([])
  const link = await page.getByRole('link', { name: 'open it' }).getAttribute('href')
  const [, secret] =
    /^nc:\/\/login\/user:owner&password:(.+)&server:https:\/\/drive.example.org$/.exec(link!)!
  const headers = { authorization: `Basic ${btoa(`owner:${secret}`)}` }
  const body = readFileSync(new URL('../../web/public/icon-512.png', import.meta.url))
  const put = await fetch(`${node.api}/remote.php/webdav/a.png`, { method: 'PUT', headers, body })
  await page.getByText('phone has joined').waitFor()
  const typeOf = async (path: string) =>
    (await fetch(`${node.api}/index.php/${path}`, { headers })).headers.get('content-type')
  const byId = `core/preview?fileId=${Number.parseInt(put.headers.get('oc-fileid')!, 10)}&x=256&y=256&a=1`
  expect(await typeOf(byId)).toBe('image/jpeg')
  await node.ok(['mv', '/a.png', '/b c.png'])
  for (const path of [
    byId,
    'core/preview.png?file=b+c.png',
    'apps/files/api/v1/thumbnail/64/64/b%20c.png',
  ]) {
    expect(await typeOf(path), path).toBe('image/jpeg')
  }
  expect(errors).toEqual([])
})
