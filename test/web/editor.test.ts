// @module-tag full
/** Creating, editing and previewing text files. */
import { readFileSync } from 'node:fs'
import type { Locator, Page } from 'playwright-core'
import { afterAll, describe, expect, test } from 'vitest'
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
  reloadAsks,
  requestFile,
  row,
} from './browser.js'
import { append, button, closeEditor, edit, save, stored, textArea } from './editing.js'

afterAll(closeBrowser)

async function openWith(files: Files) {
  const node = await spawnNode()
  await putFiles(node, files)
  const read = async (path: string) => `${await stored(node, path)}`
  return { ...(await openDrive({ node })), read }
}

async function addUser(node: TestNode, name: string, options: string[]): Promise<string> {
  return JSON.parse((await node.ok(['user', 'add', name, ...options, '--json'])).stdout).password
}

const alert = (page: Page, text: string | RegExp) =>
  page.getByRole('alert').filter({ hasText: text }).waitFor()
const storage = (page: Page) => page.evaluate(() => JSON.stringify({ ...localStorage }))
const unexpected = (errors: string[]) =>
  errors.filter((each) => !/Failed to load resource/.test(each))
const utf16 = (text: string) => Buffer.from(`\ufeff${text}`, 'utf16le')
const latin1 = (text: string) => Buffer.from(text, 'latin1')
const PICTURE = '<svg xmlns="http://www.w3.org/2000/svg" width="64" height="48"/>'
const LINES = Array.from({ length: 200 }, (_, at) => `line ${at + 1}\n\n`).join('')

/** Returns which ends of a run of elements can't be scrolled into view. */
function hiddenEnds(elements: Locator): Promise<string[]> {
  return elements.evaluateAll((all) =>
    (['start', 'end'] as const).filter((block) => {
      const element = all.at(block === 'start' ? 0 : -1)!
      element.scrollIntoView({ block })
      const { left, width, top, bottom } = element.getBoundingClientRect()
      const y = block === 'start' ? top + 2 : bottom - 2
      return !element.contains(document.elementFromPoint(left + width / 2, y))
    }),
  )
}

describe.skipIf(!hasBrowser)('editor', () => {
  test('creates a note, never over an existing file, and asks before discarding', async () => {
    const { node, page, errors, read } = await openWith({ '/Plan.md': 'mine' })
    await button(page, 'Add').click()
    await page.getByRole('menuitem', { name: 'New note' }).click()
    await page.getByLabel('Name', { exact: true }).fill('Plan')
    await button(page, 'Create').click()
    await alert(page, 'already exists')
    expect(await barriers(page)).toEqual([])
    await page.getByLabel('Name', { exact: true }).fill('Trip')
    await button(page, 'Create').click()
    // The drive's shortcuts would take the slash, the question mark, the space and Backspace.
    await append(page, '# Where to?/')
    await page.keyboard.press('Backspace')
    await page.keyboard.press('ControlOrMeta+s')
    await page.getByText('Saved', { exact: true }).waitFor()
    expect([await read('/Plan.md'), await read('/Trip.md')]).toEqual(['mine', '# Where to?'])
    // The content security policy has let CodeMirror's own styles through.
    const spacing = await textArea(page).evaluate((area) => getComputedStyle(area).whiteSpace)
    expect(spacing).toBe('break-spaces')
    await page.keyboard.press('ControlOrMeta+f')
    await page.getByRole('textbox', { name: 'Find' }).waitFor()
    expect(await barriers(page)).toEqual([])
    await page.keyboard.press('Escape')
    // Typing over several lines must not make the browser insert inline styles.
    await append(page, '\n**a**\nb')
    await page.keyboard.press('Shift+ArrowUp')
    await page.keyboard.press('Shift+Home')
    await page.keyboard.press('Shift+ArrowLeft')
    await page.keyboard.type(' Rome')
    await button(page, 'Preview').click()
    await page.getByRole('heading', { name: 'Where to? Rome' }).waitFor()
    await page.goBack()
    await button(page, 'Keep editing').click()
    await button(page, 'Preview').press('Escape')
    await button(page, 'Save and close').waitFor()
    expect(await barriers(page)).toEqual([])
    await button(page, 'Discard changes').click()
    await row(page, 'Trip.md').waitFor()
    expect(`${await stored(node, '/Trip.md')}`).toBe('# Where to?')
    expect(await storage(page)).not.toContain('Rome')
    expect(unexpected(errors)).toEqual([])
  })

  test('changes nothing but the typed text, and refuses files that it would damage', async () => {
    const formats: Record<string, (text: string) => Buffer> = {
      'wide.txt': (text) => utf16(`Grüße\r\nKöln${text.replace('\n', '\r\n')}`),
      'ansi.txt': (text) => latin1(`Grüße aus Köln\r${text.replace('\n', '\r')}`),
      'mixed.txt': (text) => Buffer.from(`\ufeffa\r\nb\nc\nd${text}`),
    }
    const broken = Buffer.concat([Buffer.from('Grüße '.repeat(20)), Buffer.of(0xff)])
    const { node, page, errors } = await openWith({
      ...Object.fromEntries(Object.entries(formats).map(([name, of]) => [`/${name}`, of('')])),
      '/broken.txt': broken,
      '/binary.txt': Buffer.alloc(100),
      '/huge.txt': 'x'.repeat(2_000_001),
    })
    for (const [name, of] of Object.entries(formats)) {
      await edit(page, name)
      await append(page, 'é\nx')
      await save(page)
      expect(await stored(node, `/${name}`), name).toEqual(of('é\nx'))
      await closeEditor(page)
    }

    await edit(page, 'ansi.txt')
    await append(page, '😀')
    await button(page, 'Save').click()
    await alert(page, 'Windows-1252 can’t store “😀”')
    await save(page, 'Save as UTF-8')
    expect(`${await stored(node, '/ansi.txt')}`).toBe('Grüße aus Köln\ré\rx😀')
    await closeEditor(page)

    await edit(page, 'broken.txt')
    await alert(page, 'can’t be edited as UTF-8')
    expect(await barriers(page)).toEqual([])
    await page.getByLabel('Encoding').selectOption('windows-1252')
    await textArea(page).getByText('ÿ').waitFor()
    await append(page, '!')
    await save(page)
    expect(await stored(node, '/broken.txt')).toEqual(Buffer.concat([broken, Buffer.from('!')]))
    await closeEditor(page)

    await row(page, 'binary.txt').dblclick()
    await button(page, 'Edit').click()
    await page.getByText('This is not a text file.').waitFor()
    await row(page, 'huge.txt').click({ button: 'right' })
    expect(await page.getByRole('menuitem').allTextContents()).not.toContain('Edit')
    expect(unexpected(errors)).toEqual([])
  })

  test('keeps the mode and the policy, and follows the file until it is deleted', async () => {
    const { node, page, read } = await openWith({ '/other.txt': '' })
    await node.ok(['mkdir', '/a'])
    const init = { method: 'PUT', body: 'echo', headers: { authorization: `Bearer ${node.token}` } }
    await fetch(`${node.api}/v1/files/run.sh?mode=${0o700}&policy=1-copies&mtimeNs=1`, init)
    const stat = async (path: string) => {
      const response = await fetch(`${node.api}/dps.api.v1.NamespaceService/StatPath`, {
        method: 'POST',
        headers: { ...init.headers, 'content-type': 'application/json' },
        body: JSON.stringify({ path }),
      })
      const { entry, policy } = await response.json()
      return [entry.mode, policy, entry.mtimeNs !== '1']
    }
    await edit(page, 'run.sh')
    await append(page, ' 1')
    await save(page)
    expect(await stat('/run.sh')).toEqual([0o700, '1-copies', true])

    await append(page, ' 2')
    await node.ok(['mv', '/run.sh', '/a/go.sh'])
    await save(page)
    expect(await read('/a/go.sh')).toBe('echo 1 2')
    expect((await requestFile(node, '/run.sh')).status).toBe(404)

    await append(page, ' 3')
    await node.ok(['rm', '-r', '/a'])
    await button(page, 'Save').click()
    await alert(page, 'deleted or moved')
    await save(page, 'Save as a new file')
    expect(await read('/a/go.sh')).toBe('echo 1 2 3')
    expect(await stat('/a/go.sh')).toEqual([0o700, '1-copies', true])

    // A different file with the same name and content is not the one that was opened.
    await append(page, ' 4')
    await node.ok(['mv', '/a', '/b'])
    await node.ok(['mkdir', '/a'])
    await putFiles(node, { '/a/go.sh': 'echo 1 2 3' })
    await button(page, 'Save').click()
    await alert(page, 'the file has changed')
    expect(await read('/a/go.sh')).toBe('echo 1 2 3')
  })

  test('does not overwrite a change that arrives between its check and its write', async () => {
    const { node, page, read } = await openWith({ '/a.txt': 'a' })
    await edit(page, 'a.txt')
    await append(page, ' mine')
    await page.route(/\?version=[1-9]/, async (route) => {
      await putFiles(node, { '/a.txt': 'theirs' })
      await route.continue()
    })
    await page.route(/\?version=0/, async (route) => {
      await putFiles(node, { '/a 2.txt': 'their copy' })
      await route.continue()
    })
    await button(page, 'Save').click()
    await save(page, 'Save as a copy')
    const texts = await Promise.all(['/a.txt', '/a 2.txt', '/a 3.txt'].map(read))
    expect(texts).toEqual(['theirs', 'their copy', 'a mine'])
  })

  test('text survives an outage, a lost response, a reload and a closed tab', async () => {
    const { page, read } = await openWith({ '/a.txt': 'a' })
    const context = page.context()
    await edit(page, 'a.txt')
    await context.setOffline(true)
    await append(page, ' offline')
    await button(page, 'Save').click()
    await alert(page, 'not responding')
    await context.setOffline(false)
    await save(page, 'Try again')

    await page.route(/\?version=/, (route) => route.fetch().then(() => route.abort()), { times: 1 })
    await append(page, ' lost')
    await button(page, 'Save').click()
    await alert(page, 'may not have been saved')
    expect(await read('/a.txt')).toBe('a offline lost')
    await append(page, ' reloaded')
    expect(await reloadAsks(page)).toBe(true)
    await save(page)
    expect(await read('/a.txt')).toBe('a offline lost reloaded')

    await append(page, ' closed')
    await expect.poll(() => storage(page)).toContain('closed')
    const next = await context.newPage()
    await next.goto(page.url())
    await page.close()
    await button(next, 'Continue editing').waitFor()
    expect(await barriers(next)).toEqual([])
    await button(next, 'Continue editing').click()
    await save(next)
    expect(await read('/a.txt')).toBe('a offline lost reloaded closed')
    expect(await storage(next)).not.toContain('draft')
  })

  test('a draft is offered with its time after its file has moved', async () => {
    const { node, page, read } = await openWith({ '/a.txt': 'a' })
    const context = page.context()
    await edit(page, 'a.txt')
    await context.setOffline(true)
    await append(page, ' offline')
    await page.keyboard.press('ControlOrMeta+s')
    await alert(page, 'not responding')
    const url = page.url()
    await page.close()
    await node.ok(['mv', '/a.txt', '/b.txt'])
    await putFiles(node, { '/a.txt': 'another file' })
    await context.setOffline(false)
    const next = await context.newPage()
    await next.goto(url)
    await next.getByText(/unsaved changes to a\.txt \(\w+, \d\d:\d\d\)/).waitFor()
    await edit(next, 'b.txt')
    await next.getByRole('dialog').getByText('unsaved changes to b.txt').waitFor()
    await button(next, 'Continue editing').click()
    await textArea(next).getByText('a offline').waitFor()
    await save(next)
    expect([await read('/a.txt'), await read('/b.txt')]).toEqual(['another file', 'a offline'])
  })

  test('comparing and saving a copy follow a file that was renamed after a conflict', async () => {
    const { node, page, read } = await openWith({ '/shop.md': LINES })
    await edit(page, 'shop.md')
    await append(page, 'mine')
    await putFiles(node, { '/shop.md': `${LINES}theirs` })
    await button(page, 'Save').click()
    await alert(page, 'the file has changed')
    await node.ok(['mv', '/shop.md', '/list.md'])
    await button(page, 'Compare').click()
    await expect.poll(() => page.locator('mark').allTextContents()).toEqual(['theirs\n', 'mine\n'])
    await page.getByRole('dialog', { name: 'Edit list.md' }).waitFor()
    for (const side of await page.locator('.marked').all())
      expect(await hiddenEnds(side.locator('> *'))).toEqual([])
    await button(page, 'Preview').click()
    expect(await hiddenEnds(page.getByRole('dialog').locator('.markdown > *'))).toEqual([])
    await node.ok(['mv', '/list.md', '/food.md'])
    await save(page, 'Save as a copy')
    expect(await read('/food 2.md')).toBe(`${LINES}mine`)
    expect((await requestFile(node, '/shop.md')).status).toBe(404)
  })

  test('text survives a full folder and an expired session, but not a change of user', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/home'])
    await putFiles(node, { '/home/a.txt': 'a' })
    const mira = await addUser(node, 'mira', ['--path', '/home'])
    const noor = await addUser(node, 'noor', ['--path', '/home', '--role', 'reader'])
    await node.ok(['quota', 'set', '/home', '1KB'])
    const { page } = await openPage(`${node.api}/#/home`)
    await logIn(page, 'mira', mira)
    await edit(page, 'a.txt')
    await page.keyboard.insertText('x'.repeat(2000))
    await button(page, 'Save').click()
    await alert(page, /full/)
    const download = page.waitForEvent('download')
    await page.getByRole('alert').getByRole('button', { name: 'Download' }).click()
    expect(readFileSync(await (await download).path(), 'utf8')).toBe(`${'x'.repeat(2000)}a`)
    await textArea(page).press('ControlOrMeta+z')
    await node.ok(['quota', 'rm', '/home'])

    const expire = async (text: string) => {
      await append(page, text)
      await page.context().clearCookies()
      await page.keyboard.press('ControlOrMeta+s')
      await page.getByLabel('Password').waitFor()
    }
    await expire(' kept')
    await logIn(page, 'mira', mira)
    // Her permission moves with the folder, and so does the edit.
    await textArea(page).waitFor()
    await node.ok(['mv', '/home', '/house'])
    await save(page)
    expect(`${await stored(node, '/house/a.txt')}`).toBe('a kept')

    await expire(' secret')
    await logIn(page, 'noor', noor)
    await page.getByTitle('Log out noor').waitFor()
    await expect.poll(() => storage(page)).not.toContain('secret')
    await page.goto(`${node.api}/#/house`)
    await row(page, 'a.txt').dblclick()
    await page.getByRole('dialog').getByText('a kept').waitFor()
    expect(await button(page, 'Edit').count()).toBe(0)
  })

  test('logging out asks about unsaved text, and deletes it', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '/home'])
    await putFiles(node, { '/home/a.txt': 'a' })
    const password = await addUser(node, 'mira', ['--path', '/home'])
    const { page } = await openPage(`${node.api}/#/home`)
    await logIn(page, 'mira', password)
    await edit(page, 'a.txt')
    await append(page, ' secret')
    await expect.poll(() => storage(page)).toContain('secret')
    const other = await page.context().newPage()
    await other.goto(page.url())
    const questions: string[] = []
    other.on('dialog', (dialog) => {
      questions.push(dialog.message())
      void dialog.accept()
    })
    await other.getByTitle('Log out mira').click()
    await other.getByLabel('Password').waitFor()
    expect(questions).toEqual(['Your unsaved changes to “a.txt” will be lost. Log out anyway?'])
    // The tab with the editor must not store its text again when it notices the logout.
    await page.getByLabel('Password').waitFor()
    await expect.poll(() => storage(page)).not.toContain('secret')
  })
})

describe.skipIf(!hasBrowser)('text previews', () => {
  test('readers and guests can scroll through a long text, and correct its encoding', async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '-p', '/h/tax'])
    await putFiles(node, {
      '/h/tax/long.txt': LINES,
      '/h/tax/long.md': LINES,
      '/h/tax/polish.txt': latin1(`Za\xbf\xf3\xb3\xe6 g\xea\x9cl\xb9${'\n'.repeat(200)}`),
    })
    const password = await addUser(node, 'mira', ['--path', '/h/tax', '--role', 'reader'])
    const [link] = /http\S+#share=\S+/.exec((await node.ok(['share', '/h/tax'])).stdout)!
    for (const isGuest of [false, true]) {
      const url = isGuest ? `${node.api}/${new URL(link).hash}` : `${node.api}/#/h/tax`
      const { page } = await openPage(url, { isPhone: isGuest })
      if (!isGuest) await logIn(page, 'mira', password)
      const viewer = page.getByRole('dialog')
      const text = viewer.locator('pre.text, .markdown')
      for (const name of ['long.txt', 'long.md', 'polish.txt']) {
        await page.keyboard.press('Escape')
        await (isGuest ? page.getByText(name, { exact: true }).click() : row(page, name).dblclick())
        await text.waitFor()
        await expect.poll(() => hiddenEnds(text), { message: name }).toEqual([])
        expect(await viewer.getByLabel('Encoding').count()).toBe(name === 'polish.txt' ? 1 : 0)
      }
      await viewer.getByLabel('Encoding').press('ArrowLeft')
      await viewer.getByLabel('Encoding').selectOption('windows-1250')
      await viewer.getByText('Zażółć gęślą').waitFor()
      expect(await barriers(page)).toEqual([])
    }
  })

  test('users and guests see any encoding, tables, and only the pictures that they may', async () => {
    const node = await spawnNode()
    for (const folder of ['/in', '/private']) await node.ok(['mkdir', folder])
    const pictures = ['cat.svg', '../private/dog.svg', 'https://example.org/fox.png']
    await putFiles(node, {
      '/in/utf16.txt': utf16('Grüße aus Köln'),
      '/in/ansi.txt': latin1('Grüße aus Köln'),
      '/in/list.csv': latin1(`Name;Größe\r\n"Müller; ""M""";3\r\n${'x;1\r\n'.repeat(1000)}`),
      '/in/notes.md': pictures.map((href) => `![${href.slice(-7, -4)}](${href})`).join('\n'),
      '/in/cat.svg': PICTURE,
      '/private/dog.svg': PICTURE,
    })
    const password = await addUser(node, 'mira', ['--path', '/in', '--role', 'reader'])
    const [link] = /http\S+#share=\S+/.exec((await node.ok(['share', '/in'])).stdout)!
    for (const isGuest of [false, true]) {
      const url = isGuest ? `${node.api}/${new URL(link).hash}` : `${node.api}/#/in`
      const { page, errors } = await openPage(url)
      const hosts = new Set<string>()
      page.on('request', (request) => hosts.add(new URL(request.url()).origin))
      if (isGuest) await expect.poll(() => page.getByText('Grüße aus Köln').count()).toBe(2)
      else await logIn(page, 'mira', password)
      const viewer = page.getByRole('dialog')
      const view = async (name: string) => {
        await page.keyboard.press('Escape')
        await (isGuest ? page.getByText(name, { exact: true }).click() : row(page, name).dblclick())
      }
      for (const name of ['utf16.txt', 'ansi.txt']) {
        await view(name)
        await viewer.getByText('Grüße aus Köln').waitFor()
      }
      await view('list.csv')
      await viewer.getByText('The rest is not shown').waitFor()
      expect(await viewer.locator('th').allTextContents()).toEqual(['Name', 'Größe'])
      expect(await viewer.locator('td').first().textContent()).toBe('Müller; "M"')
      await view('notes.md')
      await expect.poll(() => viewer.locator('em').allTextContents()).toEqual(['dog', 'fox'])
      const cat = viewer.getByRole('img', { name: 'cat' })
      await expect.poll(() => cat.evaluate((img: HTMLImageElement) => img.naturalWidth)).toBe(64)
      expect(await barriers(page)).toEqual([])
      expect([...hosts]).toEqual([node.api])
      expect(unexpected(errors)).toEqual([])
    }
  })
})

test.skipIf(!hasBrowser)(
  'a folder that only leads to a user’s own is not called empty',
  async () => {
    const node = await spawnNode()
    await node.ok(['mkdir', '-p', '/h/tax/2026'])
    const password = await addUser(node, 'mira', ['--path', '/h/tax', '--role', 'reader'])
    const { page } = await openPage(`${node.api}/#/h/tax`)
    await logIn(page, 'mira', password)
    expect(await row(page, '2026').textContent()).toMatch(/0 items.*Empty/)
    await page.goto(`${node.api}/#/`)
    await row(page, 'h').click()
    await page.getByRole('heading', { name: 'h', exact: true }).waitFor()
    expect(await page.locator('body').textContent()).not.toMatch(/0 items|Empty/)
  },
)
