// @module-tag slow
/**
 * A property test: random housekeeping never widens anybody's access. It runs on a whole node, and
 * measures access by trying each credential on each file. `SEEDS=100` tries more sequences.
 *
 * Access to a file may grow only if a step grants it, saves over a linked file, or moves the file
 * into another folder in which the holder already had that access.
 *
 * It also covers time. No user can read, in any version or snapshot, file data that was never
 * within their reach while they had access, unless a step opted in. Nor can they bring it back.
 * The same holds for a token or device that is limited to a folder. A restore without a destination
 * reveals data only in a folder that has contained it before.
 *
 * Removing a token, device or user, or resetting a password, revokes exactly the credentials that
 * depend on it. Nothing revives them: no later step, import of an earlier history, restart or
 * rebuild.
 */
import { writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import { beforeEach, expect, test } from 'vitest'
import type { PathEntry } from '../../../src/api-protocol/index.js'
import { accessAt, rankOf, toDpsError } from '../../../src/base/index.js'
import { ApiClient } from '../../../src/client/index.js'
import { isInScope } from '../../../src/metadata/index.js'
import { generator } from '../../metadata/random.js'
import { collect } from '../../support/files.js'
import { type LocalPeer, startPeer } from '../../support/nodes.js'
import { cleanUp, tempDir } from '../../support/temp.js'
import { type Computer, Drive } from '../../sync/computer.js'

const SEEDS = Array.from({ length: Number(process.env.SEEDS ?? 5) }, (_, at) => at + 1)
const STEPS = 60
/** Few names, so that they are often reused. */
const FOLDER_NAMES = ['a', 'b', 'c']
const FILE_NAMES = ['x', 'y']
const REFUSALS =
  /^(ALREADY_EXISTS|NOT_FOUND|PERMISSION_DENIED|FAILED_PRECONDITION|INVALID_ARGUMENT|ABORTED)$/

interface Holder {
  name: string
  secret: string
  /** The user who limits this holder. */
  user?: string
  /** The id of its token, and the holder that created it. */
  id: string
  parent?: Holder | undefined
  /** Set if the holder has a start of its own, and so an entry in the known contents. */
  hasStart?: boolean
  /** Undefined for a link. */
  client?: ApiClient
  link?: { id: string; entryId: number; isFile: boolean }
}

interface Entry extends Pick<PathEntry, 'id' | 'path' | 'kind' | 'cid'> {
  /** The ids of the folders above it, from the top down. */
  above: number[]
}

/** What one holder can do: 0 is nothing, 1 is reading, and 2 is writing. */
interface Access {
  files: Map<number, number>
  at(path: string): number
}

let peer: LocalPeer
beforeEach(async () => {
  peer = await startPeer('tidying')
})

const parentOf = (path: string) => path.replace(/\/[^/]*$/, '')

class Household {
  readonly log: string[] = []
  /** How often a user has tried to read something from the past that they must not see. */
  forbiddenReads = 0
  /** The URL parameters with which a user has read the past. Otherwise a 404 would prove nothing. */
  readonly readWith = new Set<string>()
  readonly #drive = new Drive(peer)
  readonly #top = this.#drive.path
  readonly #owner = peer.client
  readonly #random: () => number
  #holders: Holder[] = []
  /** The holders that must never work again. */
  readonly revoked: Holder[] = []
  /** The paths of the exported histories, oldest first. */
  readonly #exports: string[] = []
  readonly #users: string[]
  readonly #laptops = new Map<Holder, Computer>()
  #entries: Entry[] = []
  #access = new Map<Holder, Access>()
  /** Each file's location and each holder's access to it, as of the last time that it existed. */
  readonly #lastSeen = new Map<number, Entry>()
  readonly #lastAccess = new Map<string, number>()
  /** The contents that each user, and each holder with a start, may know, as CIDs. */
  readonly #known = new Map<string, Set<string>>()
  /** A device for each user that was paired after their last edit, and so has all their folders. */
  readonly #newest = new Map<string, Holder>()
  /** Every location that each content has had. */
  readonly #places = new Map<string, Entry[]>()
  /** Every path that each folder has had. */
  readonly #folderPaths = new Map<number, Set<string>>()
  readonly #snapshots: { height: number; entries: Entry[] }[] = []
  #files = 0

  constructor(seed: number) {
    const below = generator(seed)
    this.#random = () => below(1000) / 1000
    this.#users = [`ann${seed}`, `bob${seed}`]
  }

  #pick<T>(items: readonly T[]): T | undefined {
    return items[Math.floor(this.#random() * items.length)]
  }

  #folder(): string {
    return this.#pick(this.#entries.filter(({ kind }) => kind === 'directory'))?.path ?? this.#top
  }

  #clientWith(token: string): ApiClient {
    const client = new ApiClient({ ...peer.node.api, token })
    cleanUp(() => client.close())
    return client
  }

  async start(): Promise<void> {
    const paths = ['a/x', 'a/a/x', 'a/b/x', 'a/b/c/y', 'b/x', 'b/a/y', 'c/x']
    const putAll = (age: string) =>
      this.#drive.put(Object.fromEntries(paths.map((path) => [path, this.#top + age + path])))
    await putAll('before sharing')
    await this.#observe()
    await this.#seal()
    await this.#owner.namespace.removePath({ path: `${this.#top}/a/b/c`, recursive: true })
    await putAll('shared')
    const at = (...names: string[]) => names.map((name) => `${this.#top}/${name}`)
    const folders = [
      { paths: at('a', 'a/b', 'a/b/c'), readOnly: { paths: at('a/b') } },
      { paths: at('b', 'b/a', 'a/a'), readOnly: { paths: at('b') } },
    ]
    for (const [n, name] of this.#users.entries()) {
      await this.#owner.access.setUser({ name, isNew: true, ...folders[n] })
      this.#known.set(name, new Set())
      const device = await this.#addDevice(name)
      this.#holders.push(device)
      const laptop = await this.#drive.computer(name, { remote: folders[n]!.paths[0]! })
      await laptop.connect(peer, device.secret)
      this.#laptops.set(device, laptop)
    }
    await this.#observe()
    for (let n = 0; n < 3; n++) await this.#addToken()
    await this.#observe()
    await this.#export()
  }

  async #addDevice(user: string): Promise<Holder> {
    const { secret, device } = await this.#owner.devices.addAppDevice({ user })
    const holder = { name: `device ${device!.id}`, id: device!.id, user, secret }
    this.#newest.set(user, { ...holder, client: this.#clientWith(secret) })
    return this.#newest.get(user)!
  }

  async #seal(): Promise<void> {
    const { height } = (await this.#owner.history.seal({})).block!
    this.#snapshots.push({ height, entries: this.#entries })
    this.log.push(`owner: seal ${height}`)
  }

  async #export(): Promise<void> {
    await this.#seal()
    const pages = await collect(this.#owner.history.exportHistory({}))
    this.#exports.push(join(tempDir(), 'history'))
    await writeFile(this.#exports.at(-1)!, pages.flatMap(({ lines }) => lines).join(''))
  }

  async #versions() {
    const pages = await collect(this.#owner.versions.listTrash({ all: true }))
    const all = pages.flatMap(({ versions }) => versions)
    return all.filter(({ path }) => path.startsWith(`${this.#top}/`))
  }

  async #addToken(): Promise<void> {
    const { id: entryId, path, kind } = this.#pick(this.#entries)!
    const isLink = this.#random() < 0.5
    const isDevice = !isLink && kind === 'directory' && this.#random() < 0.5
    const creator = this.#pick([undefined, ...this.#holders.filter((each) => each.client)])
    const allowed = (this.#access.get(creator!)?.at(path) ?? 0) === 2 ? creator : undefined
    const request = { paths: [path], share: isLink ? ('view' as const) : ('' as const) }
    const { access, devices } = allowed?.client ?? this.#owner
    const created = isDevice
      ? await devices.addAppDevice({ paths: [path] }).then((app) => ({ ...app, token: app.device }))
      : await access.createToken(request).catch((error) => {
          // A read-only folder below the path prevents a link.
          if (!isLink || allowed === undefined || error.code !== 'PERMISSION_DENIED') throw error
        })
    if (created === undefined) return
    const { secret, token } = created
    const name = `${isLink ? 'link' : isDevice ? 'device' : 'token'} ${token!.id}`
    this.log.push(`${allowed?.name ?? 'owner'}: create ${name} for ${path}`)
    const link = { id: token!.id, entryId, isFile: kind !== 'directory' }
    const own = isLink ? { link } : { client: this.#clientWith(secret), hasStart: true }
    if (!isLink) this.#known.set(name, new Set())
    const origin = { id: token!.id, parent: allowed, ...(allowed?.user && { user: allowed.user }) }
    this.#holders.push({ name, secret, ...origin, ...own })
  }

  /** Removes a credential or a user, or resets a password, and records what that must revoke. */
  async #revoke(): Promise<void> {
    const { access } = this.#owner
    const name = this.#pick(this.#users)!
    const choice = this.#random()
    const all = new Set([...this.#holders, ...this.#newest.values()])
    let ended = [...all].filter(({ user }) => user === name)
    if (choice < 0.4) {
      const removed = this.#pick([...all])!
      const descends = (each?: Holder): boolean =>
        each !== undefined && (each === removed || descends(each.parent))
      ended = [...all].filter(descends)
      this.log.push(`owner: remove ${removed.name}`)
      await access.removeToken({ id: removed.id })
    } else if (choice < 0.8) {
      const keepTokens = this.#random() < 0.3
      if (keepTokens) ended = []
      this.log.push(`owner: reset ${name} ${JSON.stringify({ keepTokens })}`)
      const { revoked } = await access.setUser({ name, newPassword: true, keepTokens })
      const ids = (list: { id: string }[]) => list.map(({ id }) => id)
      expect(ids(revoked)).toEqual(expect.arrayContaining(ids(ended)))
    } else {
      this.log.push(`owner: remove ${name}, and add another user with that name`)
      await access.removeUser({ name })
      await access.setUser({ name, isNew: true, paths: [this.#folder()] })
      this.#known.set(name, new Set())
    }
    this.revoked.push(...ended)
    this.#holders = this.#holders.filter((each) => !ended.includes(each))
    for (const holder of ended) {
      this.#access.delete(holder)
      this.#laptops.delete(holder)
      if (this.#newest.get(holder.user!) !== holder) continue
      this.#holders.push(await this.#addDevice(holder.user!))
    }
  }

  /** Checks that a node accepts none of these holders, whatever they would have access to. */
  async #checkRefused({ node }: LocalPeer, holders: readonly Holder[]): Promise<void> {
    for (const { name, secret, link } of holders) {
      const url = `${node.api.url}/v1/${link ? `shared/${secret}/` : `files${this.#top}`}`
      const headers = link ? {} : { authorization: `Bearer ${secret}` }
      expect((await fetch(url, { method: 'HEAD', headers })).status, name).toBe(401)
    }
  }

  /** Restarts the drive, and rebuilds it elsewhere from a history that precedes all revocations. */
  async recover(): Promise<void> {
    await peer.node.stop()
    await this.#checkRefused(await startPeer('tidying', {}, peer.dataDir), this.revoked)
    const rebuilt = await startPeer('rebuilt')
    await rebuilt.client.history.rebuild({ path: this.#exports[0]! })
    await this.#checkRefused(rebuilt, this.revoked)
  }

  /** Takes one random step, and checks the property. */
  async step(): Promise<void> {
    if (this.#random() < 0.03) await this.#export()
    if (this.#random() < 0.1) await this.#seal()
    const actor = this.#random() < 0.3 ? this.#pick(this.#holders) : undefined
    const client = actor?.client ?? this.#owner
    const source = this.#pick(this.#entries)
    const nameFor = (kind = 'directory') =>
      this.#pick(kind === 'directory' ? FOLDER_NAMES : FILE_NAMES)!
    const anywhere = (kind?: string) =>
      `${this.#random() < 0.3 ? this.#top : this.#folder()}/${nameFor(kind)}`
    const run = async (text: string, work: () => Promise<unknown>) => {
      const outcome = await work().then(
        () => 'done',
        (error) => toDpsError(error).code,
      )
      this.log.push(`${actor?.client ? actor.name : 'owner'}: ${text}: ${outcome}`)
      if (outcome !== 'done') expect(outcome).toMatch(REFUSALS)
    }
    const move = (to: string) =>
      run(`move ${source!.path} ${to}`, () =>
        client.namespace.move({ from: source!.path, to, exactly: true }),
      )
    let edited: string | undefined
    let isRename = false
    let usesPast = false
    let isDefaultRestore = false
    const choice = this.#random()
    const isRare = this.#random() < 0.15
    if (isRare && choice < 0.7) await this.#revoke()
    else if (isRare) {
      const path = this.#pick(this.#exports)!
      await run(`import history ${this.#exports.indexOf(path)}`, () =>
        this.#owner.history.importHistory({ path, target: '/' }),
      )
    } else if (source === undefined || choice < 0.15) {
      const isEdit = source?.kind === 'file' && this.#random() < 0.5
      const path = isEdit ? source.path : `${anywhere()}/${nameFor('file')}`
      await run(`put ${path}`, async () => {
        await client.namespace.mkdir({ path: parentOf(path), parents: true })
        await client.put({ text: `${this.#top} ${++this.#files}` }, path)
      })
    } else if (choice < 0.3) {
      isRename = source.kind === 'directory'
      const kept = isRename ? await this.#syncedFiles() : []
      await move(`${parentOf(source.path)}/${nameFor(source.kind)}`)
      if (isRename) expect(await this.#syncedFiles()).toEqual(kept)
    } else if (choice < 0.44) await move(anywhere(source.kind))
    else if (choice < 0.54) {
      const { path } = source
      await run(`remove ${path}`, () => client.namespace.removePath({ path, recursive: true }))
    } else if (choice < 0.62) {
      usesPast = true
      isDefaultRestore = true
      const { height, entries } = this.#pick(this.#snapshots)!
      const path = this.#pick(entries)?.path ?? this.#top
      await run(`restore ${path} from ${height}`, () =>
        client.history.restoreHistory({ height, path }),
      )
    } else if (choice < 0.74) {
      usesPast = true
      const isTrash = this.#random() < 0.6
      const past = this.#pick(
        (await this.#versions()).filter((each) => each.isReplaced !== isTrash),
      )
      const to = this.#random() < 0.5 ? '' : anywhere(past?.kind)
      isDefaultRestore = to === ''
      const request = { path: past?.path ?? source.path, number: past?.number ?? 0, to }
      await run(`restore ${request.path} ${to}`, () => client.versions.restore(request))
    } else if (choice < 0.81) {
      usesPast = true
      await run('undo', () =>
        collect(client.versions.undo({ path: actor?.client ? '' : this.#top })),
      )
    } else if (choice < 0.86 && this.#holders.length < 9) await this.#addToken()
    else edited = await this.#editPerson(run)
    const known = new Set(usesPast && actor ? this.#knownTo(actor) : [])
    const oldEntries = this.#entries
    const oldKnown = structuredClone(this.#known)
    const oldPlaces = new Map(this.#places)
    await this.#check({ edited, isRename })
    for (const { cid, path, above } of isDefaultRestore ? this.#entries : []) {
      const isNewTo = (user: string) =>
        !oldKnown.get(user)!.has(cid) && this.#known.get(user)!.has(cid)
      if (!this.#users.some(isNewTo)) continue
      const folder = above.findLast((id) => oldEntries.some((old) => old.id === id)) ?? 0
      const isOriginal = oldPlaces.get(cid)!.some((place) => place.above.includes(folder))
      expect(isOriginal, `the restore has revealed ${path} in another folder`).toBe(true)
    }
    if (usesPast && actor?.client) {
      const isBack = ({ cid }: Entry) => !oldEntries.some((old) => old.cid === cid)
      for (const { cid, path } of this.#entries.filter((each) => each.cid && isBack(each)))
        expect(known.has(cid), `${actor.name} has brought back ${path}`).toBe(true)
    }
    await this.#checkPast()
    await this.#checkRefused(peer, this.revoked)
  }

  #knownTo({ name, user, hasStart }: Holder): Set<string> {
    return this.#known.get(hasStart ? name : user!)!
  }

  /** Tries to read every version and every file of a snapshot that a holder must not know. */
  async #checkPast(): Promise<void> {
    const past = [
      ...(await this.#versions()).flatMap(({ cid, path, formerPath, number }) =>
        [path, formerPath].filter(Boolean).map((path) => ({ cid, url: `${path}?past=${number}` })),
      ),
      ...this.#snapshots.flatMap(({ height, entries }) =>
        entries.map(({ cid, path }) => ({ cid, url: `${path}?at=${height}` })),
      ),
    ]
    const any = this.#pick(this.#holders.filter(({ client }) => client))
    for (const holder of new Set([...this.#newest.values(), ...(any ? [any] : [])])) {
      const { name, secret, client } = holder
      const { paths } = await client!.access.whoAmI({})
      if (paths.length === 0) continue
      const isForbidden = ({ cid }: { cid: string }) => cid && !this.#knownTo(holder).has(cid)
      const listed = await collect(client!.versions.listTrash({ all: true }))
      const leaked = listed.flatMap(({ versions }) => versions).filter(isForbidden)
      expect(leaked, `the trash of ${name}`).toEqual([])
      const request = { method: 'HEAD', headers: { authorization: `Bearer ${secret}` } }
      const read = (url: string) => fetch(`${peer.node.api.url}/v1/files${url}`, request)
      const own = past.filter(({ url }) => accessAt({ paths }, url.split('?')[0]!) !== 'none')
      for (const { url } of own.filter(isForbidden)) {
        expect((await read(url)).status, `${name} reads ${url}`).toBe(404)
        this.forbiddenReads++
      }
      for (const { url } of own.filter(({ cid }) => cid)) {
        const [, parameter = ''] = /\?(\w+)=/.exec(url)!
        if (!this.readWith.has(parameter) && (await read(url)).ok) this.readWith.add(parameter)
      }
    }
  }

  /** Returns the user if the edit may have granted something. */
  async #editPerson(run: (text: string, work: () => Promise<unknown>) => Promise<void>) {
    const name = this.#pick(this.#users)!
    const { access } = this.#owner
    if (this.#random() < 0.2) {
      await run(`promote and demote ${name}`, async () => {
        await access.setUser({ name, role: 'admin' })
        await access.setUser({ name, role: 'writer' })
      })
      return undefined
    }
    const change = { path: this.#folder(), access: this.#pick(['read', 'write'] as const)! }
    if (change.path === this.#top) return undefined
    const { paths } = (await access.listUsers({})).users.find((user) => user.name === name)!
    const dropped = this.#random() < 0.4 ? this.#pick(paths) : undefined
    const changes = [...(dropped ? [{ path: dropped, access: 'inherit' as const }] : []), change]
    // Only one user ever opts in, so that the other one is checked strictly.
    const showPast = name === this.#users[1] && this.#random() < 0.3 ? [change.path] : []
    if (showPast.length > 0) this.#optIn(name, change.path)
    await run(`edit ${name} ${JSON.stringify({ changes, showPast })}`, async () => {
      await access.setUser({ name, changes, showPast })
      await this.#addDevice(name)
    })
    return name
  }

  /** Lets a user know what has ever been at a path that a folder has had. */
  #optIn(user: string, folder: string): void {
    const { id } = this.#entries.find(({ path }) => path === folder)!
    const isInside = ({ path }: Entry) => isInScope([...this.#folderPaths.get(id)!], path)
    for (const [cid, places] of this.#places)
      if (places.some(isInside)) this.#known.get(user)!.add(cid)
  }

  /** Syncs the laptops, and returns the contents of their files. */
  async #syncedFiles(): Promise<unknown[][]> {
    const contents = []
    for (const laptop of this.#laptops.values()) {
      await laptop.sync().catch((error) => expect(toDpsError(error).code).toMatch(REFUSALS))
      contents.push(Object.values(laptop.tree()).filter(Boolean).sort())
    }
    return contents
  }

  async #check({ edited, isRename }: { edited: string | undefined; isRename: boolean }) {
    const [before, oldEntries] = [this.#access, this.#entries]
    const [lastSeen, lastAccess] = [new Map(this.#lastSeen), new Map(this.#lastAccess)]
    await this.#observe()
    for (const [holder, access] of before) {
      if (edited !== undefined && holder.user === edited) {
        // A grant also covers the files in the trash.
        for (const id of lastSeen.keys()) this.#lastAccess.delete(`${holder.name} ${id}`)
        continue
      }
      for (const file of this.#entries.filter(({ kind }) => kind === 'file')) {
        const now = this.#access.get(holder)!.files.get(file.id)!
        const then = access.files.get(file.id) ?? lastAccess.get(`${holder.name} ${file.id}`) ?? 2
        const isNew = !oldEntries.some(({ id }) => id === file.id)
        if (holder.link && !holder.link.isFile && now > 0)
          expect(file.above, `${holder.name} serves ${file.path}`).toContain(holder.link.entryId)
        if (now <= then) continue
        const last = lastSeen.get(file.id)!
        // The folders that the file has entered, or to which it has returned from the trash.
        const entered = file.above.flatMap((id, depth) =>
          isNew || !last.above.includes(id) ? file.path.split('/', depth + 2).join('/') : [],
        )
        const hasLeft = last.above.some((id) => !file.above.includes(id))
        const folders = hasLeft ? [...entered, ...this.#commonFolder(file, last)] : entered
        const owners = [
          holder,
          ...this.#holders.filter((each) => each.user && each.user === holder.user),
        ]
        const hadRight = owners.some((each) =>
          folders.some((path) => (before.get(each)?.at(path) ?? 0) >= now),
        )
        const isSavedOver = file.path !== last.path || isNew ? access.at(file.path) >= now : false
        const isAllowed =
          !isRename && (hadRight || (isSavedOver && this.#isFileGrant(access, file)))
        expect(isAllowed, `${holder.name} has gained access to ${file.path}`).toBe(true)
      }
    }
  }

  /** Returns the path of the deepest folder that contained a file before and after it moved up. */
  #commonFolder(file: Entry, last: Entry): string[] {
    const depth = file.above.findLastIndex((id, at) => last.above[at] === id)
    return [file.path.split('/', depth + 2).join('/')]
  }

  #isFileGrant(access: Access, { path }: Entry): boolean {
    return access.at(parentOf(path)) === 0
  }

  async #observe(): Promise<void> {
    const entries: Entry[] = []
    const walk = async (path: string, above: number[]) => {
      for (const page of await collect(this.#owner.namespace.listPath({ path }))) {
        for (const { id, path, kind, cid } of page.entries) {
          entries.push({ id, path, kind, cid, above })
          if (kind === 'directory') await walk(path, [...above, id])
        }
      }
    }
    await walk(this.#top, [0])
    this.#entries = entries
    const files = entries.filter(({ kind }) => kind === 'file')
    for (const { id, path } of entries.filter(({ kind }) => kind === 'directory'))
      this.#folderPaths.set(id, new Set(this.#folderPaths.get(id)).add(path))
    for (const file of files)
      this.#places.set(file.cid, [...(this.#places.get(file.cid) ?? []), file])
    for (const user of (await this.#owner.access.listUsers({})).users) {
      for (const { cid, path } of files)
        if (accessAt(user, path) !== 'none') this.#known.get(user.name)?.add(cid)
    }
    const { tokens } = await this.#owner.access.listTokens({})
    const accessOf = async (holder: Holder): Promise<[Holder, Access]> => {
      const shared = tokens.find(({ id }) => id === holder.link?.id)?.paths[0]
      const folders = (await holder.client?.access.whoAmI({})) ?? { paths: [shared!] }
      const ranks = await Promise.all(files.map((file) => this.#try(holder, file.path, shared)))
      for (const [n, { id }] of files.entries())
        this.#lastAccess.set(`${holder.name} ${id}`, ranks[n]!)
      const at = (path: string) => rankOf(accessAt(folders, path))
      for (const { cid, path } of files) if (at(path) > 0) this.#known.get(holder.name)?.add(cid)
      return [holder, { at, files: new Map(files.map(({ id }, n) => [id, ranks[n]!])) }]
    }
    this.#access = new Map(await Promise.all(this.#holders.map(accessOf)))
    for (const file of files) this.#lastSeen.set(file.id, file)
  }

  async #try({ client, secret }: Holder, path: string, shared = ''): Promise<number> {
    if (client === undefined) {
      if (!`${path}/`.startsWith(`${shared}/`)) return 0
      const url = `${peer.node.api.url}/v1/shared/${secret}${path.slice(shared.length) || '/'}`
      return (await fetch(url, { method: 'HEAD' })).ok ? 1 : 0
    }
    const codeOf = (call: Promise<unknown>) => call.catch((error) => toDpsError(error).code)
    if ((await codeOf(client.namespace.statPath({ path }))) === 'PERMISSION_DENIED') return 0
    // The version can't match, so this changes nothing even if it is allowed.
    const outcome = await codeOf(client.namespace.removePath({ path, version: 1 }))
    return outcome === 'PERMISSION_DENIED' ? 1 : 2
  }
}

test.each(SEEDS)('tidying up never widens access, with seed %i', async (seed) => {
  const household = new Household(seed)
  await household.start()
  for (let step = 0; step < STEPS; step++) {
    await household.step().catch((error) => {
      error.message += `\n${household.log.join('\n').replace(/\/[\da-f-]{36}/g, '')}`
      throw error
    })
  }
  expect(household.log.filter((line) => line.endsWith('done')).length).toBeGreaterThan(STEPS / 4)
  expect(household.forbiddenReads).toBeGreaterThan(0)
  expect(household.readWith.size).toBeGreaterThan(0)
  expect(household.revoked.length).toBeGreaterThan(0)
  await household.recover()
})
