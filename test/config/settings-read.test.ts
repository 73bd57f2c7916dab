/** A setting that no code reads promises something that nobody does. */
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect, test } from 'vitest'
import { loadSettings } from '../../src/config/config.js'
import { SETTING_ROWS } from '../../src/config/table.js'
import { createNode, type NodeSettings } from '../../src/node/index.js'
import { cleanUp, tempDir } from '../support/temp.js'

/** Sections of the commands; all others are a node's. */
const OF_COMMANDS = ['publish', 'get', 'output']

/** The same settings; `onRead` is told the path of each value that is read. */
function watched<T extends object>(value: T, onRead: (path: string) => void, parent = ''): T {
  return new Proxy(value, {
    get: (target, name) => {
      const found: unknown = Reflect.get(target, name)
      const path = parent + String(name)
      const isSection = typeof found === 'object' && found !== null && !Array.isArray(found)
      if (isSection) return watched(found, onRead, `${path}.`)
      onRead(path)
      return found
    },
  })
}

test('settings: every node setting is used by the node', async () => {
  const flags = {
    'network.listen': ['/ip4/127.0.0.1/tcp/0'],
    'network.mdns': false,
    'api.listen': '127.0.0.1:0',
    'log.level': 'error',
    // The other settings for mails are only read if there is an address.
    'alerts.mail': 'admin@example.org',
    'alerts.mail_server': 'smtp://127.0.0.1:1',
  }
  const read = new Set<string>()
  const settings: NodeSettings = await loadSettings({ dataDir: tempDir(), flags, env: {} })
  const node = await createNode(watched(settings, (path) => read.add(path)))
  cleanUp(() => node.stop())
  await node.start()
  const own = SETTING_ROWS.filter(({ section }) => !OF_COMMANDS.includes(section))
  const unread = own.filter(({ section, property }) => !read.has(`${section}.${property}`))
  expect(unread.map(({ key }) => key)).toEqual([])
})

test('settings: every command setting is used by the commands', () => {
  const folder = join(import.meta.dirname, '../../src/cli')
  const names = readdirSync(folder, { recursive: true, encoding: 'utf8' })
  const sources = names
    .filter((name) => name.endsWith('.ts'))
    .map((name) => readFileSync(join(folder, name), 'utf8'))
  const isRead = (section: string, property: string) =>
    sources.some((text) => {
      const reads = new RegExp(`settings\\.${section}\\b|\\b${section}: settings\\b`).test(text)
      return reads && new RegExp(`\\b${property}\\b`).test(text)
    })
  const own = SETTING_ROWS.filter(({ section }) => OF_COMMANDS.includes(section))
  const unread = own.filter(({ section, property }) => !isRead(section, property))
  expect(unread.map(({ key }) => key)).toEqual([])
})
