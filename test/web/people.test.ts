// @module-tag full
/** People who log in to the web app, with a real node behind it. */
import { afterAll, expect, test } from 'vitest'
import { spawnNode } from '../support/processes.js'
import {
  barriers,
  closeBrowser,
  hasBrowser,
  logIn,
  openAdvanced,
  openDrive,
  openPage,
  pageHeaders,
  putFiles,
  row,
} from './browser.js'

afterAll(closeBrowser)

const ONLY_HERE = 'Only browsers on this machine can open the drive.'

test.skipIf(!hasBrowser)('a user with a password sees only their own folder', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', '/photos'])
  await putFiles(node, { '/photos/a.txt': 'a', '/secret.txt': 'b' })
  const options = ['--path', '/photos', '--quota', '1KB', '--json']
  const { password, quota } = JSON.parse(
    (await node.ok(['user', 'add', 'mira', ...options])).stdout,
  )
  expect(quota).toMatchObject({ limitBytes: 1000 })
  const { page, errors } = await openPage(node.api)
  await page.getByLabel('Name').fill('Mira')
  await page.getByLabel('Password').fill('wrong')
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByText('Incorrect name or password.').waitFor()
  expect(await barriers(page)).toEqual([])
  await page.getByLabel('Password').fill(password)
  await page.getByRole('button', { name: 'Log in' }).click()
  await row(page, 'photos').waitFor()
  expect(await row(page, 'secret.txt').count()).toBe(0)
  await row(page, 'photos').dblclick()
  await row(page, 'a.txt').waitFor()
  const own = { name: 'own.txt', mimeType: 'text/plain', buffer: Buffer.from('from mira') }
  await page.locator('input[type=file]').first().setInputFiles(own)
  await row(page, 'own.txt').waitFor()
  const large = { name: 'large.txt', mimeType: 'text/plain', buffer: Buffer.alloc(5000, 'x') }
  await page.locator('input[type=file]').first().setInputFiles(large)
  await page
    .getByText(/\/photos is full/)
    .first()
    .waitFor()
  await page.getByText(/990 B of .* free in “photos”/).waitFor()
  await page.getByRole('button', { name: 'Log out' }).click()
  await page.getByRole('heading', { name: 'Log in to the drive' }).waitFor()
  expect(await page.locator('main').innerText()).not.toContain('dps-node')
  await page.getByText('Is this your own drive?').click()
  await page.getByText('dps-node web --data-dir DIR').waitFor()
  await page.getByLabel('Name').fill('mira')
  await page.getByLabel('Password').fill(password)
  await page.getByRole('button', { name: 'Log in' }).click()
  await row(page, 'own.txt').waitFor()

  await node.ok(['user', 'rm', 'mira'])
  await page.reload()
  await page.getByRole('heading', { name: 'Log in to the drive' }).waitFor()
  // The browser itself reports each refused request.
  expect(errors.filter((error) => !/401|429/.test(error))).toEqual([])
})

test.skipIf(!hasBrowser)('nobody sees an empty drive without an explanation', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', 's3://backups'])
  const { page: owners } = await openDrive({ node })
  await owners.getByText('No files outside S3 buckets yet').waitFor()
  await node.ok(['put', 'LICENSE-MIT', 's3://backups/a/b'])
  await owners.getByText(/s3:..backups 1 KB in 1 object/).waitFor()

  const added = await node.ok(['user', 'add', 'mira', '--path', '/home/mira', '--json'])
  const { page } = await openPage(node.api, { isPhone: true })
  await page.getByLabel('Name').fill('mira')
  await page.getByLabel('Password').fill(JSON.parse(added.stdout).password)
  await page.getByRole('button', { name: 'Log in' }).click()
  await page.getByText('To add files, open /home/mira').waitFor()
  expect(await page.getByText('backups').count()).toBe(0)
  await node.ok(['rm', '-r', '/home'])
  await page.getByText('Your folder “mira” no longer exists').waitFor()
  expect([await barriers(page), await barriers(owners)]).toEqual([[], []])
  await owners.goto(`${node.api}/#system/people`)
  await owners.getByText('/home/mira was moved or deleted').waitFor()
  await page.getByRole('button', { name: 'Create it again' }).click()
  await page.getByRole('link', { name: '/home/mira' }).click()
  await page.getByRole('button', { name: 'Add' }).waitFor()
})

test.skipIf(!hasBrowser)(
  'guests with a link can read one folder, or add files without seeing any',
  async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '-p', '/plans/old'])
    await putFiles(node, { '/plans/house.txt': 'a house', '/secret.txt': 'b' })
    const linkOf = async (...options: string[]) =>
      (await node.ok(['share', '/plans', ...options])).stdout.trim()
    const read = await openPage(await linkOf())
    await read.page.getByRole('heading', { name: 'plans' }).waitFor()
    expect(await barriers(read.page)).toEqual([])
    const secret = read.page.url().replace(/.*=/, '')
    const ask = (path: string, init: RequestInit = {}) => fetch(`${node.api}${path}`, init)
    expect(await (await ask(`/v1/shared/${secret}/house.txt`)).text()).toBe('a house')
    expect((await ask(`/v1/shared/${secret}/..%2Fsecret.txt`)).ok).toBe(false)
    const put = await ask(`/v1/shared/${secret}/new.txt`, { method: 'PUT', body: 'x' })
    expect(put.status).toBe(403)
    expect((await ask(`/v1/shared/${secret}/house.txt?at=1`)).status).toBe(400)
    const headers = { authorization: `Bearer ${secret}` }
    expect((await ask('/v1/files/plans/house.txt', { headers })).status).toBe(401)

    const { page } = await openPage(await linkOf('--upload'))
    const file = { name: 'house.txt', mimeType: 'text/plain', buffer: Buffer.from('another') }
    await page.locator('input[type=file]').setInputFiles(file)
    await page.getByText('house.txt was uploaded.').waitFor()
    await page.getByText(/You can upload .* in up to 999 files/).waitFor()
    expect(await barriers(page)).toEqual([])
    expect((await node.ok(['cat', '/plans/house (2).txt'])).stdout).toBe('another')
    expect((await node.ok(['cat', '/plans/house.txt'])).stdout).toBe('a house')
    const adding = page.url().replace(/.*=/, '')
    expect((await ask(`/v1/shared/${adding}/house.txt`)).status).toBe(403)
  },
)

test.skipIf(!hasBrowser)('an admin invites a user, who sees no admin buttons', async () => {
  const node = await spawnNode()
  await putFiles(node, { '/house.txt': 'a house' })
  const { page, errors } = await openDrive({ node })
  await row(page, 'house.txt').waitFor()
  await page.getByRole('link', { name: 'Settings' }).click()
  await page.getByRole('link', { name: 'People' }).click()
  await page.getByLabel('Name').fill('Noor')
  await page.getByRole('combobox', { name: 'Role', exact: true }).selectOption('reader')
  await page.getByLabel('Folder 1', { exact: true }).fill('/')
  await page.getByRole('button', { name: 'Invite' }).click()
  await page.getByRole('heading', { name: 'Send this to noor' }).waitFor()
  await page.getByText(ONLY_HERE).waitFor()
  expect(await barriers(page)).toEqual([])
  const password = await page.getByRole('definition').last().textContent()
  await page.getByRole('button', { name: 'Close' }).click()
  await page.getByLabel('Role of noor').selectOption('writer')
  await page.getByRole('button', { name: 'Give access' }).click()
  await page.getByText('Saved').waitFor()
  await page.getByLabel('Role of noor').selectOption('reader')
  expect(await barriers(page)).toEqual([])
  await page.getByRole('link', { name: 'Audit log' }).click()
  await page.getByText('Set user noor: reader').first().waitFor()
  expect(await barriers(page)).toEqual([])
  await openAdvanced(page, 'Workers')
  await page.getByRole('row', { name: /garbage-collection (working|waiting)/ }).waitFor()
  expect(await barriers(page)).toEqual([])
  expect(errors).toEqual([])

  const phone = (await openPage(node.api, { width: 390, height: 844 })).page
  await phone.getByLabel('Name').fill('noor')
  await phone.getByLabel('Password').fill(password!)
  await phone.getByRole('button', { name: 'Log in' }).click()
  await row(phone, 'house.txt').click()
  await phone.getByRole('button', { name: 'Download' }).waitFor()
  for (const name of ['Add', 'Delete', 'Rename']) {
    expect(await phone.getByRole('button', { name, exact: true }).count(), name).toBe(0)
  }
  await phone.getByRole('button', { name: 'More', exact: true }).click()
  await phone.getByRole('menuitem', { name: 'Settings' }).click()
  await phone.getByRole('link', { name: 'Advanced' }).waitFor()
  expect(await phone.getByRole('link', { name: 'People' }).count()).toBe(0)
  await phone.goBack()
  await phone.getByRole('button', { name: 'More', exact: true }).click()
  await phone.getByRole('menuitem', { name: 'Log out noor' }).click()
  await phone.getByRole('heading', { name: 'Log in to the drive' }).waitFor()
})

test.skipIf(!hasBrowser)('an upload that is too large for its folder shows an error', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', '/small'])
  await node.ok(['quota', 'set', '/small', '1KB'])
  const { page } = await openDrive({ node })
  await row(page, 'small').click()
  await page.getByLabel('Size limit for this folder').waitFor()
  await page.getByRole('button', { name: 'Delete trash and versions' }).click()
  await page.getByRole('button', { name: 'Delete permanently' }).click()
  expect(await barriers(page)).toEqual([])
  await row(page, 'small').dblclick()
  await page.getByText('Nothing in “small” yet').waitFor()
  const large = { name: 'large.txt', mimeType: 'text/plain', buffer: Buffer.alloc(5000, 'x') }
  await page.getByTestId('files').setInputFiles(large)
  await page
    .getByText(/\/small is full/)
    .first()
    .waitFor()

  await node.ok(['user', 'add', 'mira', '--path', '/small'])
  await page.getByRole('link', { name: 'Settings' }).click()
  await page.getByRole('link', { name: 'People' }).click()
  await page.getByLabel('Storage limit for mira').selectOption('10 GB')
  await page.getByText('0 B used').waitFor()
  expect(await barriers(page)).toEqual([])
  expect((await node.ok(['user', 'ls'])).stdout).toContain('0 B of 9.3 GiB')
})

test.skipIf(!hasBrowser)(
  'a link is created with one click, and can be given a password',
  async () => {
    const node = await spawnNode()
    await putFiles(node, { '/house.txt': 'a house' })
    const { page } = await openDrive({ node })
    await row(page, 'house.txt').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Share' }).click()
    await page.getByRole('button', { name: 'Create a link' }).click()
    await page.getByText(ONLY_HERE).waitFor()
    expect(await page.locator('.qr').count()).toBe(0)
    const address = await page.getByText(/#share=/).textContent()
    await page.getByLabel('Password (optional)').fill('correct horse')
    await page.getByRole('button', { name: 'Set' }).click()
    await page.getByText(/guests with the password can view and download/).waitFor()
    expect(await barriers(page)).toEqual([])
    const secret = address!.replace(/.*=/, '')
    const file = `${node.api}/v1/shared/${secret}`
    expect((await fetch(file)).status).toBe(403)

    const guest = (await openPage(address!)).page
    await guest.getByLabel('Password').fill('battery staple')
    await guest.getByRole('button', { name: 'Open' }).click()
    await guest.getByText('Incorrect password.').waitFor()
    expect(await barriers(guest)).toEqual([])
    await guest.getByLabel('Password').fill('correct horse')
    await guest.getByRole('button', { name: 'Open' }).click()
    // The beginning of the text is the preview.
    await guest.getByText('a house').waitFor()
    const download = await guest.getByRole('link', { name: /^Download/ }).getAttribute('href')
    const read = async (url = download!) =>
      await guest.evaluate(async (url) => (await fetch(url)).status, url)
    expect(await read(file), 'the cookie alone').toBe(403)
    expect(await read()).toBe(200)

    await page.getByRole('button', { name: 'Close' }).click()
    // A token for a program is no link.
    await node.ok(['token', 'create', 'backup', '--path', '/'])
    await page.getByRole('link', { name: 'Links' }).click()
    await page.getByRole('button', { name: 'Remove the link to house.txt' }).click()
    await page.getByText('Nothing is shared with guests').waitFor()
    expect(await barriers(page)).toEqual([])
    expect(await read()).toBe(401)
  },
)

test.skipIf(!hasBrowser)(
  'links and invitations use the external address, if there is one',
  async () => {
    const node = await spawnNode({ flags: ['--api', '0.0.0.0:0'] })
    await putFiles(node, { '/house.txt': 'a house' })
    const { url } = JSON.parse((await node.ok(['token', 'create', '--json'])).stdout)
    const { page } = await openDrive({ node })
    const expectAddress = async (text: string) => {
      await page.getByText(text).waitFor()
      await page.getByRole('img', { name: 'QR code' }).waitFor()
      await page.getByRole('link', { name: 'trust this drive' }).waitFor()
      expect(await page.getByText(ONLY_HERE).count()).toBe(0)
      expect(await barriers(page)).toEqual([])
      await page.getByRole('button', { name: 'Close' }).click()
    }
    await row(page, 'house.txt').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Share' }).click()
    await page.getByRole('button', { name: 'Create a link' }).click()
    await expectAddress(`${url}/#share=`)
    await page.getByRole('link', { name: 'Settings' }).click()
    await page.getByRole('link', { name: 'People' }).click()
    await page.getByLabel('Name').fill('noor')
    await page.getByRole('button', { name: 'Invite' }).click()
    await expectAddress(`Open ${url} and log in as noor`)
  },
)

test.skipIf(!hasBrowser)(
  'a link uses the public URL of another member, and works there',
  async () => {
    const url = 'https://drive.example.org'
    const [node, server] = await Promise.all([
      spawnNode(),
      spawnNode({ env: { DPS_API_PUBLIC_URL: url } }),
    ])
    await putFiles(node, { '/house.txt': 'a house' })
    await server.ok(['cluster', 'join', (await node.ok(['cluster', 'invite'])).stdout.trim()])
    const { page } = await openDrive({ node })
    await row(page, 'house.txt').click({ button: 'right' })
    await page.getByRole('menuitem', { name: 'Share' }).click()
    await page.getByRole('button', { name: 'Create a link' }).click()
    const link = await page.getByText(`${url}/#share=`).innerText()
    expect(await page.getByText(ONLY_HERE).count()).toBe(0)
    const { page: guest } = await openPage(link.replace(url, server.api))
    await guest.getByText('a house').waitFor()
  },
)

test.skipIf(!hasBrowser)(
  'a user can log in with a passkey until the password changes',
  async () => {
    const node = await spawnNode()
    await putFiles(node, { '/house.txt': 'a house' })
    const { password } = JSON.parse((await node.ok(['user', 'add', 'mira', '--json'])).stdout)
    // Browsers refuse passkeys for addresses that are numbers.
    const { page } = await openPage(node.api.replace('127.0.0.1', 'localhost'))
    const browser = await page.context().newCDPSession(page)
    await browser.send('WebAuthn.enable')
    await browser.send('WebAuthn.addVirtualAuthenticator', {
      options: {
        protocol: 'ctap2',
        transport: 'internal',
        hasResidentKey: true,
        hasUserVerification: true,
        isUserVerified: true,
      },
    })
    await page.getByLabel('Name').fill('mira')
    await page.getByLabel('Password').fill(password)
    await page.getByRole('button', { name: 'Log in' }).click()
    await page.getByRole('link', { name: 'Account' }).click()
    await page.getByRole('button', { name: 'Add a passkey' }).click()
    await page.getByText('Passkey added. You can now use it to log in').waitFor()
    expect(await barriers(page)).toEqual([])
    await page.getByRole('button', { name: 'Log out Chrome' }).click()
    await page.getByRole('button', { name: 'Use a passkey' }).click()
    await page.getByRole('button', { name: 'Remove Chrome on Linux' }).waitFor()

    await node.ok(['user', 'set', 'mira', '--new-password'])
    await page.reload()
    await page.getByRole('button', { name: 'Use a passkey' }).click()
    await page.getByText('This passkey wasn’t recognized.').waitFor()
    expect(await barriers(page)).toEqual([])
  },
)

test.skipIf(!hasBrowser)('a reset lists what it revokes, and an admin can keep it', async () => {
  const { node, page } = await openDrive()
  await node.ok(['user', 'add', 'mira'])
  await node.ok(['device', 'invite', '--user', 'mira', '--name', 'planted'])
  await page.getByRole('link', { name: 'Settings' }).click()
  await page.getByRole('link', { name: 'People' }).click()
  for (const choice of ['keep', 'revoke']) {
    await page.getByRole('button', { name: 'New password' }).click()
    await page.getByText('Device planted').waitFor()
    expect(await barriers(page)).toEqual([])
    await page.getByRole('button', { name: `Reset and ${choice} them` }).click()
    await page.getByRole('heading', { name: 'Send this to mira' }).waitFor()
    expect((await node.ok(['device', 'ls'])).stdout.includes('planted')).toBe(choice === 'keep')
    await page.keyboard.press('Escape')
  }
})

test.skipIf(!hasBrowser)(
  'users change their password and revoke logins and tokens, even on a phone',
  async () => {
    const node = await spawnNode()
    const add = 'user add mira --role reader --path / --allow-links --json'
    const { password } = JSON.parse((await node.ok(add.split(' '))).stdout)
    const openAccount = async (size = {}) => {
      const opened = await openPage(`${node.api}/#account`, size)
      await opened.page.getByLabel('Name').fill('mira')
      await opened.page.getByLabel('Password').fill(password)
      await opened.page.getByRole('button', { name: 'Log in' }).click()
      await opened.page.getByText('(this browser)').waitFor()
      return opened
    }
    const laptop = (await openAccount()).page
    for (const data of [{ label: 'backup' }, { share: 'SHARE_KIND_VIEW', paths: ['/'] }]) {
      await laptop.request.post(`${node.api}/dps.api.v1.AccessService/CreateToken`, {
        data,
        headers: await pageHeaders(laptop),
      })
    }
    const { page, errors } = await openAccount({ width: 390, height: 844 })
    expect(await barriers(page)).toEqual([])
    await page.getByRole('button', { name: 'Revoke Chrome on Linux' }).click()
    await page.getByText('Session revoked').waitFor()
    await laptop.reload()
    await laptop.getByRole('heading', { name: 'Log in to the drive' }).waitFor()
    await page.getByRole('button', { name: 'Revoke backup' }).click()
    await page.getByText('backup').waitFor({ state: 'detached' })

    await page.getByLabel('Old password', { exact: true }).fill('a wrong one')
    await page.getByLabel('New password, at least').fill('a new password')
    await page.getByLabel('Confirm new password').fill('a new password')
    await page.getByLabel('Also revoke my tokens').check()
    await page.getByRole('button', { name: 'Change password' }).click()
    await page.getByText('The old password is incorrect.').waitFor()
    await page.getByLabel('Old password', { exact: true }).fill(password)
    await page.getByRole('button', { name: 'Change password' }).click()
    await page.getByText('You have no API tokens').waitFor()
    expect(errors.filter((error) => !/401|403/.test(error))).toEqual([])
  },
)

test.skipIf(!hasBrowser)('a user who is not an admin is shown no node commands', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', 's3://backups'])
  await putFiles(node, { '/house.txt': 'a house' })
  const { password } = JSON.parse(
    (await node.ok(['user', 'add', 'kim', '--path', '/', '--json'])).stdout,
  )
  const { page } = await openPage(node.api)
  const expectNoCommands = async () =>
    expect(await page.locator('body').innerText()).not.toMatch(/dps-node|your account/)
  await logIn(page, 'kim', password)
  await page.getByText('Open this bucket in an S3 client').waitFor()
  await expectNoCommands()
  await row(page, 'house.txt').click({ button: 'right' })
  await page.getByRole('menuitem', { name: 'Share' }).click()
  await page.getByRole('button', { name: 'Create a link' }).click()
  await page.getByText(ONLY_HERE).waitFor()
  await expectNoCommands()

  // A page that can't be loaded offers a reload.
  await page.route(/system.*\.js$/, (route) => route.abort())
  await page.goto(`${node.api}/#system/backup`)
  await page.getByText('This page couldn’t be loaded').waitFor()
  await page.unrouteAll()
  await page.getByRole('button', { name: 'Reload' }).click()
  await page.getByRole('heading', { name: 'Nodes' }).first().waitFor()
  await expectNoCommands()
})

test.skipIf(!hasBrowser)('a search matches the folders that the user can see', async () => {
  const node = await spawnNode()
  await node.ok(['mkdir', '-p', '/home/kim/Tax/2025', '/home/kim/Rent/2025', '/Tax/2025 secret'])
  const added = await node.ok(['user', 'add', 'kim', '--path', '/home/kim', '--json'])
  const { page } = await openPage(node.api)
  await logIn(page, 'kim', JSON.parse(added.stdout).password)
  await row(page, 'home').waitFor()
  // Settings, which somebody else may have left open, are not for this person.
  await page.goto(`${node.api}/#system`)
  await page.getByRole('searchbox').fill('tax 2025')
  await row(page, '2025').getByText('in Tax').waitFor()
  expect(await page.getByRole('row').filter({ hasText: '2025' }).count()).toBe(1)
})
