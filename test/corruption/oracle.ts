/**
 * Compares a drive with what its template has acknowledged. A check throws a `Violation` for a
 * wrong response, and a plain error if the node has only failed to respond, which may pass.
 */
import fs from 'node:fs'
import { join } from 'node:path'
import { S3Client } from '../support/s3-client.js'
import { digestsOf } from './faults.js'
import { type NodeProcess, toArray } from './node-process.js'
import { type Operator, Violation } from './operator.js'
import { bytesOf, type Content, filesIn, type Template, VAULT } from './template.js'

/** The files that a trial writes itself are in this folder. */
const NEW_FOLDER = '/new'

const call = () => ({ signal: AbortSignal.timeout(30_000) })
const nameOf = ({ kind, path }: Content) => (kind === 'file' ? path : `${path} (${kind})`)
const some = (names: string[]) =>
  names.slice(0, 3).join(', ') + (names.length > 3 ? ` and ${names.length - 3} more` : '')

export class Oracle {
  readonly #node: NodeProcess
  readonly #operator: Operator
  readonly #template: Template
  readonly #destroyed: ReadonlySet<Content>
  readonly #isRaftLogHit: boolean
  /** Contents whose names are gone in one of the two permitted ways. */
  readonly #forgotten = new Set<Content>()
  readonly #written: Content[] = []

  /** @param destroyed the contents that may become unreadable */
  constructor(
    node: NodeProcess,
    operator: Operator,
    template: Template,
    { destroyed, faultyPath }: { destroyed: ReadonlySet<Content>; faultyPath: string },
  ) {
    this.#node = node
    this.#operator = operator
    this.#template = template
    this.#destroyed = destroyed
    this.#isRaftLogHit = faultyPath.startsWith('raft/log')
  }

  get forgotten(): number {
    return this.#forgotten.size
  }

  get #contents(): Content[] {
    return [...this.#template.contents, ...this.#written].filter((c) => !this.#forgotten.has(c))
  }

  /**
   * True if the node has said that the end of its Raft log may be lost, and was told to continue
   * without it.
   */
  get #mayLackLastChanges(): boolean {
    const { command = '', message = '' } = this.#operator.repair ?? {}
    return this.#isRaftLogHit && command.includes('dps-node recover') && /\blog\b/i.test(message)
  }

  /** Checks all names, versions, users, keys and bytes. Returns the contents that can't be read. */
  async checkDrive(): Promise<Content[]> {
    await this.#checkNames()
    await this.#checkAccess()
    const contents = this.#contents
    const errors = await Promise.all(contents.map((content) => this.#read(content)))
    const unreadable = contents.filter((_, at) => errors[at] !== undefined)
    const intact = unreadable.filter((content) => !this.#destroyed.has(content))
    if (intact.length === 0) return unreadable
    const error = errors[contents.indexOf(intact[0]!)]
    throw new Error(`can't read ${some(intact.map(nameOf))}, outside the destroyed range: ${error}`)
  }

  async #checkNames(): Promise<void> {
    const { client } = this.#node
    const found = new Set<string>()
    const walk = async (path: string): Promise<void> => {
      const pages = await toArray(client.namespace.listPath({ path }, call())).catch((error) => {
        throw error.code === 'NOT_FOUND' ? new Violation(`false absence: ${error.message}`) : error
      })
      const entries = pages.flatMap((page) => page.entries)
      const folders = entries.filter(({ kind }) => kind === 'directory')
      for (const each of entries) if (!folders.includes(each)) found.add(`${each.path} ${each.cid}`)
      await Promise.all(folders.map((each) => walk(each.path)))
    }
    await walk('/')
    for (const { versions } of await toArray(client.versions.listTrash({ all: true }, call())))
      for (const { path, cid, number } of versions) found.add(`${path} ${cid} ${number}`)
    for (const { name, cid } of await toArray(client.content.pinList({}, call())))
      found.add(`${name} ${cid}`)

    const missing = this.#contents.filter(
      ({ path, cid, past }) => !found.delete(`${path} ${cid}${past ? ` ${past}` : ''}`),
    )
    if (missing.some(({ kind }) => kind === 'pin')) await this.#operator.health()
    const mayLackPins =
      this.#template.setup === 'single' && /\bpins?\b/i.test([...this.#operator.told].join())
    const isPermitted = ({ kind, isLast }: Content) =>
      kind === 'pin' ? mayLackPins : isLast && this.#mayLackLastChanges
    const lost = missing.filter((content) => !isPermitted(content))
    if (lost.length > 0) throw new Violation(`not listed: ${some(lost.map(nameOf))}`)
    for (const content of missing) this.#forgotten.add(content)
    const unknown = [...found].filter((entry) => !entry.startsWith(`${NEW_FOLDER}/`))
    if (unknown.length > 0) throw new Violation(`listed, but never written: ${some(unknown)}`)
  }

  async #checkAccess(): Promise<void> {
    const node = this.#node
    const { users, token, revokedToken, s3Key } = this.#template
    const listed = (await node.client.access.listUsers({}, call())).users.map(({ name }) => name)
    const lost = users.filter(
      ({ name, isLast }) => !listed.includes(name) && !(isLast && this.#mayLackLastChanges),
    )
    if (lost.length > 0) throw new Violation(`lost users: ${some(lost.map(({ name }) => name))}`)
    const statusWith = async (secret: string) => {
      const response = await node.fetch(
        '/dps.api.v1.AccessService/WhoAmI?encoding=json&message={}',
        {},
        secret,
      )
      await response.arrayBuffer()
      return response.status
    }
    const [kept, revoked] = [await statusWith(token), await statusWith(revokedToken)]
    if (revoked === 200) throw new Violation('a revoked token works again')
    if (kept === 401) throw new Violation('a valid token is refused')
    if (kept !== 200) throw new Error(`a request with a token gets ${kept}`)
    const s3 = await new S3Client({ endpoint: node.url, ...s3Key }).send('GET', '/')
    if (s3.status !== 200) throw new Error(`a request with the S3 key gets ${s3.status} ${s3.code}`)
  }

  /**
   * Returns the error if the content can't be read. The bytes before an error must be right too.
   */
  async #read(content: Content): Promise<string | undefined> {
    const { kind, path, cid, past } = content
    // A node waits this long for peers that might have a missing chunk.
    const query = `?timeoutMs=${this.#destroyed.has(content) ? 300 : 20_000}${past ? `&past=${past}` : ''}`
    const expected = bytesOf(content)
    try {
      const url = kind === 'pin' ? `/v1/content/${cid}` : `/v1/files${path}`
      const response = await this.#node.fetch(url + query)
      if (!response.ok) {
        const text = `${response.status} ${await response.text()}`
        if (response.status !== 404 || kind === 'pin') return text
        throw new Violation(`false absence of ${nameOf(content)}: ${text}`)
      }
      let at = 0
      for await (const piece of response.body!) {
        if (!expected.subarray(at, at + piece.length).equals(piece))
          throw new Violation(`wrong bytes in ${nameOf(content)}`)
        at += piece.length
      }
      if (at < expected.length)
        throw new Violation(`${nameOf(content)} ends early, without an error`)
      return undefined
    } catch (error) {
      if (error instanceof Violation) throw error
      return (error as Error).message
    }
  }

  /** Runs `verify`, and returns its summary. */
  async verify(): Promise<{ checked: number; damaged: number }> {
    const last = (await toArray(this.#node.client.content.verify({}, call()))).at(-1)?.event
    if (last?.case !== 'summary') throw new Error('verify has ended without a summary')
    return last.value
  }

  async collectGarbage(): Promise<void> {
    await toArray(this.#node.client.content.collect({}, call()))
  }

  /** Checks that `repair ls` lists exactly the current files among these contents. */
  async checkRepairList(unreadable: readonly Content[]): Promise<void> {
    const pages = await toArray(this.#node.client.durability.listEndangeredFiles({}, call()))
    const listed = pages.flatMap(({ files }) => files.map(({ path }) => path))
    const expected = unreadable.filter(({ kind }) => kind === 'file').map(({ path }) => path)
    const omitted = expected.filter((path) => !listed.includes(path))
    if (omitted.length > 0) throw new Error(`repair ls omits the unreadable ${some(omitted)}`)
    const extra = listed.filter((path) => !expected.includes(path))
    if (extra.length > 0) throw new Error(`repair ls lists the readable ${some(extra)}`)
  }

  /**
   * Checks that a member has its own copy of everything again. Reads alone could be served by the
   * others.
   */
  async checkOwnCopies(): Promise<void> {
    const { checked, damaged } = await this.verify()
    if (damaged > 0) throw new Error(`verify finds ${damaged} damaged chunks`)
    const needed = this.#contents.flatMap(digestsOf).length
    if (checked < needed) throw new Error(`the member has ${checked} of ${needed} chunks`)
    for (const { path } of this.#contents.filter(({ kind }) => kind === 'file')) {
      const { holders } = await this.#node.client.namespace.statPath({ path }, call())
      if (!holders.includes(this.#node.peerId)) throw new Error(`the member doesn't hold ${path}`)
    }
  }

  /** Writes a file, which all later checks expect too. */
  async write(): Promise<void> {
    const seed = 1_000 + this.#written.length
    const file = { path: `${NEW_FOLDER}/${seed}`, seed, sizeBytes: 10_000 }
    await this.#node.client.namespace.mkdir({ path: NEW_FOLDER, parents: true }, call())
    const { cid } = await this.#node.client.put(bytesOf(file), file.path, call())
    this.#written.push({ ...file, kind: 'file', cid, isBackedUp: false, isLast: false })
  }

  /**
   * Seals the history and backs it up, which needs the node's key, the pages and the index of the
   * vault.
   */
  async backUp({ mustBeComplete }: { mustBeComplete: boolean }): Promise<void> {
    const { history, vaults } = this.#node.client
    await history.seal({}, call())
    const events = await toArray(vaults.runVaultTask({ name: VAULT, task: 'backup' }, call()))
    const report = events.at(-1)?.report
    if (report === undefined || (mustBeComplete && !report.isComplete))
      throw new Error(`the backup is incomplete: ${JSON.stringify(report?.problems[0])}`)
  }

  /** Runs `salvage` on the stopped node, and checks what it writes to `out` and what it says. */
  async checkSalvage(out: string): Promise<void> {
    const { dataDir } = this.#node
    const fail = (what: string) => new Violation(`salvage ${what}`)
    const before = fingerprint(dataDir)
    const { status, stdout, stderr } = await this.#node.run('salvage', dataDir, '--to', out)
    const said = (stderr + stdout).trim()
    if (status !== 0 && status !== 3) throw fail(`ended with ${status}: ${said.slice(-400)}`)
    if (fingerprint(dataDir) !== before) throw fail('has changed the data directory')

    const saved = new Set(fs.existsSync(out) ? filesIn(out).map((path) => `/${path}`) : [])
    const missing: Content[] = []
    for (const file of this.#template.contents.filter(({ kind }) => kind === 'file')) {
      if (!saved.delete(file.path)) missing.push(file)
      else if (!fs.readFileSync(join(out, file.path)).equals(bytesOf(file)))
        throw fail(`wrote wrong bytes to ${file.path}`)
    }
    const unknown = [...saved].filter((path) => !path.endsWith('.dps-incomplete'))
    if (unknown.length > 0) throw fail(`wrote files that the drive doesn't have: ${some(unknown)}`)
    const intact = missing.filter(
      (file) => !this.#destroyed.has(file) && !(file.isLast && this.#isRaftLogHit),
    )
    if (intact.length > 0) throw fail(`did not save ${some(intact.map(nameOf))}: ${said}`)
    if (status === 0 && missing.length > 0)
      throw fail(`exits with 0 without ${some(missing.map(nameOf))}`)
    // A warning that a file of a database is missing doesn't mean that a file of the drive is.
    if (status === 0 && /may (be|have been) (missing|lost)|incomplete|skipped/.test(said))
      throw fail(`exits with 0, but says: ${said}`)
    if (status === 3 && !/missing|lost|incomplete|skipped/.test(said))
      throw fail(`exits with 3, but doesn't say what is missing: ${said}`)
  }
}

/** Changes whenever a file below the folder is written, replaced, added or removed. */
function fingerprint(folder: string): string {
  return filesIn(folder)
    .map((path) => {
      const { ino, size, mtimeNs } = fs.statSync(join(folder, path), { bigint: true })
      return `${path} ${ino} ${size} ${mtimeNs}`
    })
    .join('\n')
}
