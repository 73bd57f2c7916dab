// @module-tag full
/**
 * Clients of Nextcloud, in their newest releases and with their defaults, tell a story from
 * `stories/`. A story prints the version of its client, and fails if an answer is wrong.
 */
import { execFile } from 'node:child_process'
import { existsSync } from 'node:fs'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { beforeAll, test } from 'vitest'
import { ROOT, spawnNode, type TestNode } from '../support/processes.js'
import { clientsAreOff, hasProgram } from '../support/programs.js'
import { CACHE, tempDir } from '../support/temp.js'

const run = promisify(execFile)
/** Go compiles rclone. */
const TEST_MS = 900_000
const story = (name: string) => join(import.meta.dirname, 'stories', name)
const python = (name: string) => ({
  package: 'nextcloud-python',
  needs: ['python3'],
  command: ['python', story(name)],
})

/**
 * `package` is the name for `.ci/install`, and `needs` are the programs that must be there before.
 */
const CLIENTS = Object.entries({
  nextcloudcmd: {
    package: 'nextcloudcmd',
    needs: ['apt-get', 'curl'],
    command: ['bash', story('nextcloudcmd.sh')],
  },
  rclone: { package: 'rclone', needs: ['go', 'curl'], command: ['bash', story('rclone.sh')] },
  'nc-py-api': python('nc_py_api_story.py'),
  pyocclient: python('pyocclient_story.py'),
  webdav: {
    package: 'nextcloud-javascript',
    needs: ['npm'],
    command: [process.execPath, join(CACHE, 'dps-node-nextcloud-javascript/webdav.mjs')],
  },
})

let node: TestNode
let password: string
beforeAll(async () => {
  node = await spawnNode()
  await node.ok(['mkdir', '/home'])
  const { stdout } = await node.ok(['user', 'add', 'mira', '--path', '/home', '--json'])
  ;({ password } = JSON.parse(stdout))
})

test.for(CLIENTS)(
  '%s writes, reads, lists and deletes',
  { timeout: TEST_MS },
  async ([name, client], { skip }) => {
    skip(clientsAreOff, 'DPS_TEST_CLIENTS is off')
    const missing = client.needs.filter((program) => !hasProgram(program))
    skip(missing.length > 0, `needs ${missing.join(' and ')}`)
    const isDebian = existsSync('/usr/share/keyrings/debian-archive-keyring.gpg')
    skip(name === 'nextcloudcmd' && !isDebian, 'needs Debian')
    await run(join(ROOT, '.ci/install'), [client.package])
    const PATH = [join(CACHE, `dps-node-${client.package}/bin`), process.env.PATH].join(delimiter)
    const env = { PATH, HOME: tempDir(), LANG: 'C.UTF-8' }
    const [program, ...args] = [...client.command, node.api, 'mira', password, `/home/${name}`]
    const { stdout } = await run(program!, args, { env, cwd: env.HOME })
    process.stdout.write(`${stdout.split('\n')[0]}: ok\n`)
  },
)
