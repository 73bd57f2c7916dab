/**
 * One of two clusters that are equal inside of a user's folders, and differ everywhere else. The
 * owner's part of the test is here: what the clusters contain, and how they change between the
 * user's calls.
 */
import { setImmediate as nextTurn } from 'node:timers/promises'
import { ApiClient } from '../../src/client/index.js'
import { isInScope, leadsToScope } from '../../src/metadata/index.js'
import { randomBytes, seededRandom } from '../support/data.js'
import { startPeer } from '../support/nodes.js'
import { jpegTakenAt } from '../support/photos.js'
import { S3Client, sendAsIs, valuesOf } from '../support/s3-client.js'
import { type Session, sessionOf } from '../support/sessions.js'
import { eventually } from '../support/temp.js'

/**
 * `/pail` and `/keys` are buckets with keys of their own. Only the owner changes `/marks`, and only
 * S3 makes `/fresh`.
 */
const SCOPE = ['/team/ann', '/home', '/pail/ann', '/keys', '/fresh', '/marks']
export const OWN_FOLDERS = ['/home', '/home/sub', '/team/ann', 's3://pail/ann', 's3://keys']
/** Their names sort before, between and behind the user's, and some begin like them. */
export const OTHER_FOLDERS = [
  '/away',
  '/away/sub',
  '/homework',
  '/inbox',
  '/team/al',
  '/team/anna',
  '/zoo',
  's3://pail/anna',
  's3://pail/bob',
  's3://vault',
]
export const LEADING_FOLDERS = ['/', '/team', 's3://pail']
export const FILE_NAMES = ['a.txt', 'b.txt', 'pic.png']
/** Names that at first only other people use. */
export const SECRET_NAMES = ['divorce.pdf', 'pin']
export const CONTENTS = [
  ...['one', 'two', 'PIN 0417', 'PIN 0418', 'PIN 0419'].map((text) => Buffer.from(text)),
  randomBytes(300_000, 1),
]
/**
 * Each is stored in only one of the clusters. There are many, because both have one as soon as the
 * user has guessed it.
 */
export const PINS = Array.from({ length: 100 }, (_, at) => Buffer.from(`PIN ${1000 + at}`))
/** Real pictures. Only the first is the user's, and the last is in only one of the clusters. */
export const PHOTOS = ['/home/photo.jpg', '/homework/photo.jpg', '/team/anna/photo.jpg']
export const PASSWORD = 'the password of both users'
export const PART = 'the only part'

const grant = (resource: string) =>
  JSON.stringify({
    Version: '2012-10-17',
    Statement: [
      {
        Effect: 'Allow',
        Principal: '*',
        Action: 's3:GetObject',
        Resource: `arn:aws:s3:::${resource}`,
      },
    ],
  })

/** The settings of a bucket or an object, by their parameter of S3. */
export const S3_SETTINGS: Record<string, string> = {
  cors: '<CORSConfiguration><CORSRule><AllowedOrigin>*</AllowedOrigin><AllowedMethod>GET</AllowedMethod></CORSRule></CORSConfiguration>',
  tagging: '<Tagging><TagSet><Tag><Key>k</Key><Value>v</Value></Tag></TagSet></Tagging>',
  lifecycle:
    '<LifecycleConfiguration><Rule><ID>old</ID><Status>Enabled</Status><Filter><Prefix>old/</Prefix></Filter><Expiration><Days>900</Days></Expiration></Rule></LifecycleConfiguration>',
  policy: grant('keys/leaflet*'),
  versioning: '<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>',
  'object-lock':
    '<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled></ObjectLockConfiguration>',
  retention:
    '<Retention><Mode>GOVERNANCE</Mode><RetainUntilDate>2099-01-01T00:00:00Z</RetainUntilDate></Retention>',
  'legal-hold': '<LegalHold><Status>OFF</Status></LegalHold>',
}
export const DAV_LOCK =
  '<lockinfo xmlns="DAV:"><lockscope><shared/></lockscope><locktype><write/></locktype></lockinfo>'

export type Role = 'reader' | 'writer'

/** Values that each cluster chooses itself, such as ids and versions, by their kind. */
export class Values {
  readonly #lists = new Map<string, (string | number)[]>()

  add(kind: string, value: string | number): void {
    this.#lists.set(kind, [...this.of(kind), value])
  }

  of(kind: string): readonly (string | number)[] {
    return this.#lists.get(kind) ?? []
  }
}

export class World {
  /** What the user was told. The lists of both clusters correspond. */
  readonly told = new Values()
  /** What exists outside of the user's folders in this cluster. */
  readonly hidden = new Values()
  readonly logins = {} as Record<Role, { token: string; session: Partial<Session> }>
  readonly links = { view: '', drop: '' }
  /** Keys of S3 for each path of the scope. */
  readonly keys: { path: string; role: Role; client: S3Client }[] = []
  /** Texts that only name this cluster, its node or its credentials. */
  readonly names: string[] = []
  clusterId = ''
  readonly url: string
  readonly #token: string
  readonly #owner: ApiClient
  readonly #random: () => number
  #s3!: S3Client
  #round = 0

  private constructor(
    readonly side: number,
    seed: number,
    { node, client }: Awaited<ReturnType<typeof startPeer>>,
  ) {
    this.url = node.api.url
    this.#token = node.api.token
    this.#owner = client
    this.#random = seededRandom(seed * 2 + side)
  }

  static async start(side: number, seed: number): Promise<World> {
    const flags = { 'history.interval': 0, 'ipfs.gateway': true }
    const world = new World(side, seed, await startPeer('node', flags))
    await world.#setUp()
    return world
  }

  async #setUp(): Promise<void> {
    const { access, durability, edit, namespace, node, s3 } = this.#owner
    this.#s3 = new S3Client(await s3.createKey({}))
    for (const path of ['/home', '/team/ann', '/marks', '/inbox', '/pins']) {
      await namespace.mkdir({ path, parents: true })
    }
    const pins = PINS.filter((_, at) => at % 2 === this.side)
    const saved = pins.map((data, at) => ({ path: `/pins/pin-${at}-${this.side}`, data }))
    await edit.saveFiles({ client: 'c', saved })
    await this.#s3.send('PUT', '/pail')
    await this.#s3.send('PUT', '/keys', { headers: { 'x-amz-bucket-object-lock-enabled': 'true' } })
    await durability.setPolicy({ name: 'single', needed: 1, shards: 1 })
    // The second quota also counts the files of others. Rounding hides their sizes while it is far
    // from a step.
    await namespace.setQuota({ path: '/home', limitBytes: 2 ** 30 })
    await namespace.setQuota({ path: '/team', limitBytes: 2 ** 24 + 2 ** 21 + 2 ** 20 })
    // Nobody asks for leaflets or flyers: anybody may learn what is public.
    await this.#s3.send('PUT', '/pail?policy', { body: grant(`pail/bob/leaflet-${this.side}*`) })
    if (this.side === 0) {
      for (const bucket of ['/vault', '/flyers']) await this.#s3.send('PUT', bucket)
      await this.#s3.send('PUT', '/flyers?policy', { body: grant('flyers/*') })
    } else await this.#put('/fresher', CONTENTS[0]!)
    const folders = { paths: SCOPE, readOnly: { paths: ['/marks'] } }
    for (const role of ['reader', 'writer'] as const) {
      await access.setUser({ name: role, isNew: true, role, ...folders, password: PASSWORD })
      for (const path of SCOPE) {
        const key = await s3.createKey({ path, readOnly: role === 'reader', showPast: true })
        this.keys.push({ path, role, client: new S3Client(key) })
        this.names.push(key.id)
      }
    }
    await namespace.removePath({ path: '/fresh' })
    await this.logIn()
    for (const path of PHOTOS.slice(1, 2 + this.side)) {
      await this.#put(path, jpegTakenAt(`200${this.side}:01:01 00:00:00`))
    }
    await this.#put(`/poster-${this.side}?policy=public`, Buffer.from('poster'))
    // Her device is a namesake of the writer's.
    await access.setUser({ name: 'anna', isNew: true, paths: ['/team/anna'] })
    const { secret } = await this.#owner.devices.addAppDevice({ user: 'anna', name: 'writer' })
    const id = await this.#ask(secret, `/team/anna/${this.side}`)
    if (this.side === 0) await this.#owner.devices.answerQuestion({ id, choice: 'apply' })
    this.links.drop = (await access.createToken({ share: 'drop', paths: ['/inbox'] })).secret
    const { peerId, cluster } = await node.status({})
    this.clusterId = cluster!.id
    this.names.push(this.links.drop, peerId, this.clusterId, new URL(this.url).host)
  }

  /**
   * Gives both users a session and a token, unless theirs still work. The writer's token is that of
   * a device.
   */
  async logIn(): Promise<void> {
    for (const role of ['reader', 'writer'] as const) {
      let { session, token } = this.logins[role] ?? { session: {}, token: '' }
      const ask = (method: string, headers: object, body = {}) =>
        sendAsIs(
          `${this.url}/dps.api.v1.${method}`,
          'POST',
          { 'content-type': 'application/json', origin: this.url, ...headers },
          JSON.stringify(body),
        )
      if ((await ask('AccessService/WhoAmI', session)).status !== 200) {
        const body = JSON.stringify({ user: role, password: PASSWORD })
        session = sessionOf(await sendAsIs(`${this.url}/v1/session`, 'POST', {}, body))
      }
      if (
        (await ask('AccessService/WhoAmI', { authorization: `Bearer ${token}` })).status !== 200
      ) {
        const { text } = await (role === 'writer'
          ? ask('DeviceService/AddAppDevice', session, { name: role })
          : ask('AccessService/CreateToken', session, { label: role }))
        token = JSON.parse(text).secret
      }
      this.logins[role] = { session, token }
    }
  }

  /** Lets the writer's device ask about a mass change. @returns the id of the question */
  async askQuestion(): Promise<string> {
    return await this.#ask(this.logins.writer.token, '/home')
  }

  async #ask(token: string, path: string): Promise<string> {
    const client = new ApiClient({ url: this.url, token })
    try {
      await client.devices.reportDevice({ pairs: [{ path, state: 'asking' }] })
      await client.devices.askQuestion({ pair: 'asked', path, places: [{ path, removed: 30 }] })
      const listed = async () => (await client.devices.listQuestions({})).questions.at(-1)
      return (await eventually('the question', listed)).id
    } finally {
      client.close()
    }
  }

  /** The id and version of an entry, as the owner sees them. Zeros if there is none. */
  async entryAt(path: string): Promise<{ id: number; version: number }> {
    const found = await this.#owner.namespace.statPath({ path }).catch(() => undefined)
    return { id: found?.entry?.id ?? 0, version: found?.entry?.version ?? 0 }
  }

  /** What the owner does between two rounds of the user's calls. */
  async change(): Promise<void> {
    const round = ++this.#round
    const { access, history, namespace } = this.#owner
    for (let count = round === 1 ? 20 : 8; count > 0; count--) await this.#changeOutside()
    await this.#refill()
    // The user may have replaced the folder, which ends a link.
    this.links.view = (await access.createToken({ share: 'view', paths: ['/home'] })).secret
    this.names.push(this.links.view)
    // A folder with the same files in both clusters, but a different history in each. Both
    // histories have the same size, because they count towards a quota.
    const gift = `/${this.side === 0 ? 'away' : 'zoo'}/gift-${round}-${this.side}`
    await this.#put(`${gift}/a.txt`, CONTENTS[2 + this.side]!)
    await this.#put(`${gift}/${SECRET_NAMES[this.side]}`, CONTENTS[2]!)
    await this.#put(`${gift}/${FILE_NAMES[1 + this.side]}`, CONTENTS[3]!)
    this.told.add('height', (await history.seal({})).block!.height)
    await namespace.removePath({ path: `${gift}/${SECRET_NAMES[this.side]}` })
    if (this.side === 1) await namespace.removePath({ path: `${gift}/${FILE_NAMES[2]}` })
    await this.#put(`${gift}/a.txt`, CONTENTS[0]!)
    await this.#put(`${gift}/b.txt`, CONTENTS[1]!)
    // It takes the place of one that leaves the user's folders, and has another future in each
    // cluster.
    const taken = `${gift}-taken`
    await namespace.move({ from: '/home/sub', to: taken, exactly: true })
    await namespace.move({ from: gift, to: '/home/sub', exactly: true })
    if (this.side === 0) await this.#put(`${taken}/a.txt`, CONTENTS[4]!)
    else await namespace.removePath({ path: `${taken}/b.txt` }).catch(refused)
    // The versions of the leading folders may differ, but not their order.
    for (const path of ['/team/touched', 's3://pail/touched', '/touched']) {
      await this.#put(path, Buffer.from(`${round}`))
    }
    this.told.add('height', (await history.seal({})).block!.height)
    await this.#put('/touched', Buffer.from(`after ${round}`))
    await this.#noteHidden()
    this.told.add('time', await timeBetweenChanges())
  }

  /** Stores nothing. */
  cidsOf(contents: readonly Buffer[]): Promise<string[]> {
    return Promise.all(
      contents.map(async (content) => {
        const { text } = await this.#send('POST', '/v1/content?onlyHash=1', content)
        return /"cid":"(\w+)"/.exec(text)![1]!
      }),
    )
  }

  /** Makes a change that the user sees. @returns its version */
  async mark(): Promise<number> {
    return (await this.#owner.namespace.setAttributes({ path: '/marks', mtimeNs: 0n })).version
  }

  /** Brings back what the user's calls have used up. */
  async #refill(): Promise<void> {
    const { namespace } = this.#owner
    for (const path of OWN_FOLDERS.filter((path) => path.startsWith('/'))) {
      await namespace.mkdir({ path, parents: true }).catch(async () => {
        await namespace.removePath({ path })
        await namespace.mkdir({ path })
      })
    }
    for (const folder of OWN_FOLDERS) {
      for (const [at, name] of FILE_NAMES.slice(0, 2).entries()) {
        await this.#put(`${folder}/${name}`, CONTENTS[(at + this.#round) % 2]!)
      }
    }
    await this.#put(PHOTOS[0]!, jpegTakenAt('2019:03:02 00:10:00'))
    for (const name of ['cors', 'tagging', 'lifecycle', 'policy']) {
      await this.#s3.send('PUT', `/keys?${name}`, { body: S3_SETTINGS[name]! })
    }
    for (const name of ['retention', 'legal-hold']) {
      await this.#s3.send('PUT', `/keys/a.txt?${name}`, { body: S3_SETTINGS[name]! })
    }
    for (const key of ['/keys/b.txt', '/team/ann/b.txt']) await this.#beginParts(key, this.told)
  }

  async #changeOutside(): Promise<void> {
    const { access, durability, edit, namespace } = this.#owner
    const pick = <T>(items: readonly T[]) => items[Math.floor(this.#random() * items.length)]!
    const folder = pick(OTHER_FOLDERS)
    const path = `${folder}/${pick([...FILE_NAMES, ...SECRET_NAMES])}`
    const leading = pick(LEADING_FOLDERS)
    const put = () => this.#put(path, pick(CONTENTS))
    const change = pick<() => Promise<unknown>>([
      () => Promise.resolve(),
      put,
      () => namespace.removePath({ path }),
      () => namespace.move({ from: path, to: `${pick(OTHER_FOLDERS)}/${pick(SECRET_NAMES)}` }),
      () => namespace.setQuota({ path: folder, limitBytes: 2 ** 30 }),
      () => durability.applyPolicy({ path, policy: pick(['single', 'default']) }),
      () =>
        edit.setUserAttribute({
          path: leading,
          name: 'user.note',
          value: pick(CONTENTS.slice(0, 5)),
        }),
      () => namespace.setAttributes({ path: leading, mode: pick([0o700, 0o775]) }),
      () => access.createToken({ paths: [folder], share: pick(['', 'view']) }),
      async () => this.hidden.add('handle', (await edit.openRead({ client: 'c', path })).handle),
      () => this.#beginParts(path.replace('s3:/', ''), this.hidden),
      async () => {
        const { headers } = await this.#send('LOCK', `/dav${path}`, DAV_LOCK)
        if (headers.has('lock-token')) this.hidden.add('lock', headers.get('lock-token')!)
      },
    ])
    await put()
    await change().catch(refused)
  }

  async #beginParts(key: string, values: Values): Promise<void> {
    const [id] = valuesOf(await this.#s3.send('POST', `${key}?uploads`), 'UploadId')
    if (id === undefined) return
    await this.#s3.send('PUT', `${key}?uploadId=${id}&partNumber=1`, { body: PART })
    values.add('parts', `${key} ${id}`)
  }

  async #noteHidden(): Promise<void> {
    for (const { number, change, path, formerPath } of await this.#trash()) {
      if (isInScope(SCOPE, path) || (formerPath && isInScope(SCOPE, formerPath))) continue
      this.hidden.add('number', number)
      this.hidden.add('change', change)
    }
    const { tokens } = await this.#owner.access.listTokens({})
    for (const { id, user } of tokens) if (!(user in this.logins)) this.hidden.add('id', id)
  }

  /** All that the user must not change. */
  async outside(): Promise<unknown> {
    const { access, namespace, s3 } = this.#owner
    const entries: unknown[] = []
    const folders = ['/', 's3://pail', ...(this.side === 0 ? ['s3://vault'] : [])]
    for (const path of folders) {
      for await (const page of namespace.listPath({ path })) {
        for (const entry of page.entries) {
          // Guests add files to the inbox, under new names.
          if (isInScope(SCOPE, entry.path) || /^\/inbox\/guest/.test(entry.path)) continue
          if (entry.kind === 'directory') folders.push(entry.path)
          const isAbove = leadsToScope([...SCOPE, '/inbox/guest'], entry.path)
          entries.push(isAbove ? [entry.id, entry.mode, entry.userAttributes] : entry)
        }
      }
    }
    const isOutside = ({ path }: { path: string }) => !isInScope(SCOPE, path) && path !== '/inbox'
    const uploads = await Promise.all(
      this.hidden.of('parts').map(async (upload) => {
        const { text } = await this.#s3.send('GET', `${upload}`.replace(' ', '?uploadId='))
        return text.match(/<Part>.*<\/Part>|<Code>\w+/)?.[0]
      }),
    )
    return {
      entries,
      uploads,
      trash: (await this.#trash())
        .map(({ number }) => number)
        .filter((number) => this.hidden.of('number').includes(number)),
      quotas: (await namespace.listQuotas({})).quotas
        .filter(isOutside)
        .map(({ path, limitBytes }) => [path, limitBytes]),
      tokens: (await access.listTokens({})).tokens
        .filter(({ user }) => !(user in this.logins))
        .map((token) => ({ ...token, isBroken: false, usedBytes: 0, usedFiles: 0 })),
      // Replacing a folder suspends everybody else's permissions for it, and `/fresh` is replaced.
      users: (await access.listUsers({})).users.map(({ name, role, paths }) => {
        return [name, role, paths.filter((path) => path !== '/fresh' || !(name in this.logins))]
      }),
      publicPaths: (await this.#owner.node.status({})).publicPaths,
      keys: (await s3.listKeys({})).keys.map((key) => {
        return key.path === '/fresh' ? { ...key, isSuspended: false } : key
      }),
      public: (await s3.listPublic({})).buckets.filter(isOutside),
    }
  }

  async #trash() {
    const versions = []
    for await (const page of this.#owner.versions.listTrash({ all: true })) {
      versions.push(...page.versions)
    }
    return versions
  }

  async #put(path: string, body: Buffer): Promise<void> {
    if (path.startsWith('s3:')) await this.#s3.send('PUT', path.slice(4), { body })
    else {
      const folder = path.slice(0, path.lastIndexOf('/'))
      if (folder !== '') await this.#owner.namespace.mkdir({ path: folder, parents: true })
      await this.#send('PUT', `/v1/files${path}`, body)
    }
  }

  #send(method: string, target: string, body: string | Buffer) {
    return sendAsIs(this.url + target, method, { authorization: `Bearer ${this.#token}` }, body)
  }
}

/** The owner's random changes often name what isn't there. */
function refused(error: { code?: string }): void {
  const codes = ['NOT_FOUND', 'FAILED_PRECONDITION', 'INVALID_ARGUMENT']
  if (!codes.includes(error.code ?? '')) throw error
}

/** A millisecond in which no change was made. */
async function timeBetweenChanges(): Promise<number> {
  const timeMs = Date.now() + 1
  while (Date.now() <= timeMs) await nextTurn()
  return timeMs
}
