/** A node in this process with a vault, used through its commands. */
import { readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { expect } from 'vitest'
import { type CliOptions, cli, jsonLines } from '../cli/support.js'
import { type LocalPeer, startPeer } from '../support/nodes.js'
import { eventually, tempDir } from '../support/temp.js'
import { localTree, writeTree } from '../support/trees.js'

export interface Place {
  location: string
  env: Record<string, string>
}

export function folderPlace(): Place {
  return { location: join(tempDir(), 'vault'), env: {} }
}

/** A bucket of another dps-node. */
export async function bucketAt({ client }: LocalPeer): Promise<Place> {
  const { id, secret, endpoint } = await client.s3.createKey({ path: '/' })
  const env = { AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: secret, AWS_ENDPOINT_URL: endpoint }
  return { location: 's3://friends/home', env }
}

export class Home {
  readonly peer: LocalPeer
  readonly place: Place
  words: string

  constructor(peer: LocalPeer, { place = folderPlace(), words = '' } = {}) {
    this.peer = peer
    this.place = place
    this.words = words
  }

  /** With these files below /files, and a complete copy in the vault `v`. */
  static async with(
    files: Record<string, string | Buffer>,
    { place = folderPlace(), flags = '' } = {},
  ): Promise<Home> {
    const home = new Home(await startPeer('home'), { place })
    await home.put(files)
    await home.add(flags)
    return home
  }

  /** The words are on stdin. */
  run(command: string, options: CliOptions = {}) {
    const env = { ...this.place.env, DPS_PATH: this.peer.dataDir, ...options.env }
    return cli(command.trim().split(/ +/), { stdin: [Buffer.from(this.words)], ...options, env })
  }

  async ok(command: string): Promise<string> {
    const { code, stdout, stderr } = await this.run(command)
    expect(code, `${command}: ${stdout}${stderr}`).toBe(0)
    return stdout
  }

  /** The last line of the output, whatever the exit code. */
  async json(command: string) {
    const { stdout, stderr } = await this.run(`${command} --json`)
    expect(stdout, `${command}: ${stderr}`).not.toBe('')
    return jsonLines(stdout).at(-1)!
  }

  async put(files: Record<string, string | Buffer>, path = '/files'): Promise<void> {
    const folder = tempDir()
    writeTree(folder, files)
    await this.ok(`put -r ${folder}/ ${path}`)
  }

  async add(flags = ''): Promise<void> {
    this.words = String((await this.json(`vault add v ${this.place.location} ${flags}`)).words)
    await this.ok('vault run')
  }

  async keepOnlyNewest(): Promise<void> {
    await this.ok('history retention set --all 0 --hourly 0 --daily 0 --force')
  }

  /** Makes all of /files cold. */
  async cool(files: number): Promise<void> {
    await this.ok('policy set cold --replicas 1 --cold-after 1s --vault v')
    await this.ok('policy apply /files cold --yes')
    await this.coldFiles(files)
  }

  async coldFiles(count: number): Promise<void> {
    await eventually(
      `${count} files are cold`,
      async () => (await this.json('vault status v')).coldFiles === count,
    )
  }

  /** On a machine without a node. */
  async restore(flags = '', to = tempDir(), options: CliOptions = {}) {
    const env = { DPS_PATH: join(tempDir(), 'none') }
    const result = await this.run(`vault restore ${this.place.location} --to ${to} ${flags}`, {
      ...options,
      env,
    })
    return { ...result, tree: localTree(to) }
  }

  /** The files of a vault in a folder, the largest first. */
  objects(folder = ''): string[] {
    return readdirSync(join(this.place.location, folder), { recursive: true, withFileTypes: true })
      .filter((entry) => entry.isFile())
      .map(({ parentPath, name }) => join(parentPath, name))
      .sort((a, b) => sizeOf(b) - sizeOf(a))
  }

  storedBytes(): number {
    return this.objects().reduce((sum, path) => sum + sizeOf(path), 0)
  }
}

export function flipByte(path: string, at: number): void {
  const bytes = readFileSync(path)
  bytes[at < 0 ? bytes.length + at : at]! ^= 1
  writeFileSync(path, bytes)
}

/** A prune may delete the file at any moment. */
function sizeOf(path: string): number {
  return statSync(path, { throwIfNoEntry: false })?.size ?? 0
}
