/** A vault as its owner uses it: through the commands of the built program. */
import { rmSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { openStore } from '../../src/vault/stores/open-store.js'
import type { ObjectStore } from '../../src/vault/stores/store.js'
import { describeTree } from './data.js'
import { jsonLines, runCli, type TestNode } from './processes.js'
import type { S3Access } from './s3-client.js'
import { cleanUp, tempDir } from './temp.js'

export const VAULT = 'offsite'

export class TestVault {
  readonly location: string
  readonly #access: S3Access | undefined
  #words = ''

  /** Without arguments, a vault in a new folder. */
  constructor(location = join(tempDir(), 'vault'), access?: S3Access) {
    this.location = location
    this.#access = access
  }

  /** Gives a command the login and the words. */
  get secrets() {
    const { endpoint = '', id = '', secret = '' } = this.#access ?? {}
    const env = {
      AWS_ENDPOINT_URL_S3: endpoint,
      AWS_ACCESS_KEY_ID: id,
      AWS_SECRET_ACCESS_KEY: secret,
      AWS_SESSION_TOKEN: '',
      AWS_REGION: '',
    }
    return { env, input: this.#words }
  }

  async addTo(node: TestNode, ...flags: string[]): Promise<this> {
    this.#words = (
      await node.ok(['vault', 'add', VAULT, this.location, ...flags], this.secrets)
    ).stdout
    return this
  }

  /** The oldest first. */
  async snapshots(): Promise<{ id: string; time: string; complete: boolean }[]> {
    return jsonLines(await this.#withoutNode('snapshots', '--json'))
  }

  /** Restores a snapshot, by default the newest, and describes one of its folders. */
  async restored(folder: string, snapshot?: string): Promise<Map<string, string>> {
    const out = join(tempDir(), 'restored')
    await this.#withoutNode('restore', '--to', out, ...(snapshot ? ['--snapshot', snapshot] : []))
    const tree = await describeTree(join(out, folder))
    rmSync(out, { recursive: true })
    return tree
  }

  /** The store is closed when the test ends. */
  async openStore(): Promise<ObjectStore> {
    const { endpoint = '', id = '', secret = '' } = this.#access ?? {}
    const address = { location: this.location, endpoint, region: '', ca: '' }
    const store = await openStore(address, { accessKeyId: id, secretAccessKey: secret })
    cleanUp(() => store.close())
    return store
  }

  async #withoutNode(command: string, ...flags: string[]): Promise<string> {
    const args = ['vault', command, this.location, ...flags, '--data-dir', tempDir()]
    const { code, stdout, stderr } = await runCli(args, this.secrets)
    expect(code, `${args.join(' ')}\n${stdout}${stderr}`).toBe(0)
    return stdout
  }
}

/** Fails unless the snapshot is complete. */
export async function backUp(node: TestNode): Promise<{ snapshot: string; uploadedBytes: number }> {
  const summary = JSON.parse((await node.ok(['vault', 'run', '--json'])).stdout)
  expect(summary).toMatchObject({ complete: true })
  return summary
}

export async function prune(node: TestNode): Promise<{
  droppedSnapshots: number
  freedBytes: number
  uploadedBytes: number
  lockedUntil: string | null
}> {
  return JSON.parse((await node.ok(['vault', 'prune', '--json'])).stdout)
}

/** From now on, a snapshot expires this long after the next one. */
export async function keepSnapshotsFor(node: TestNode, duration: string): Promise<void> {
  await node.ok([
    'history',
    'retention',
    'set',
    '--all',
    duration,
    '--hourly',
    '0',
    '--daily',
    '0',
    '--force',
  ])
}
