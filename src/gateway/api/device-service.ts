/** API methods that invite and list devices and receive their status reports. */

import {
  type Device,
  type DeviceService,
  type Init,
  type InviteDeviceRequest,
  type KnownNode,
  PAIR_STATES,
  type PairReport,
  REPORT_BYTES_MAX,
  REPORT_MESSAGE_CHARS,
} from '../../api-protocol/index.js'
import {
  type Clock,
  DpsError,
  isOlderVersion,
  isVersion,
  refusalOfVersion,
  systemClock,
} from '../../base/index.js'
import {
  type AccessToken,
  checkDeviceName,
  encodeDeviceCode,
  type LastContact,
  type PairStatus,
  rightsOfUser,
  TOKEN_ADDRS_MAX,
} from '../../metadata/index.js'
import { relayIn } from '../../parsing/index.js'
import { APP_LOGIN_MS, type AppLogins, loginNameOf } from '../access/app-logins.js'
import { mayUse, type Principal, roleOf, writeScopeOf } from '../access/principal.js'
import { checkMayGrant, newToken } from '../access/principals.js'
import { isLoopbackAddr } from '../devices/cluster-facts.js'
import type { DeviceControl, QuestionControl, UserControl } from '../services.js'
import { checkTokenLimit, lifetimeFor, type NodeAddresses } from './access-service.js'
import type { ApiCall } from './api-call.js'
import { CallConnection } from './call-connection.js'
import { checkDefaultScope, withOwnStart } from './credential-scope.js'
import { checkFolders, createFolders, type FolderMaker } from './granted-folders.js'
import { noPaths, type ServiceMethods } from './methods.js'
import { ownTokens, readOnlyPathsOf, suspendedPathsOf, withVisiblePaths } from './own-tokens.js'
import { computerOf, questionMethods } from './question-methods.js'
import { LISTING_SIZE } from './sizes.js'

export interface DeviceServiceComponents {
  people: UserControl
  namespace: FolderMaker
  devices: DeviceControl
  questions: QuestionControl
  appLogins: Pick<AppLogins, 'find' | 'grant'>
  clock?: Clock
}

const CODE_TTL_MS = 3_600_000
const CODE_TTL_MS_MAX = 30 * 24 * 3_600_000

/**
 * Implements the `DeviceService`: device invitations, app logins, the device list, status reports
 * and sync questions.
 */
export function deviceService(
  {
    people,
    namespace,
    devices,
    questions,
    appLogins,
    clock = systemClock,
  }: DeviceServiceComponents,
  { remote }: Pick<NodeAddresses, 'remote'>,
): ServiceMethods<typeof DeviceService> {
  const createToken = async (
    wanted: Omit<InviteDeviceRequest, 'ttlMs'>,
    { device, ttlMs }: { device: NonNullable<AccessToken['device']>; ttlMs: number },
    { principal, options }: ApiCall,
  ) => {
    if (wanted.name !== '') checkDeviceName(wanted.name)
    if (wanted.user === '' && wanted.paths.length === 0)
      await checkDefaultScope('device', principal, people, options)
    const user = wanted.user || (principal.user ?? '')
    const holder = await holderOf(user, principal, people, options)
    const paths = wanted.paths.length > 0 ? wanted.paths : holder.paths
    const role = wanted.readOnly || holder.role === 'reader' ? 'reader' : 'writer'
    checkMayGrant(principal, { role, paths })
    const foreign = paths.find((path) => !mayUse(holder, path))
    if (foreign !== undefined) {
      throw new DpsError('INVALID_ARGUMENT', `${user} does not have access to ${foreign}`)
    }
    await checkTokenLimit(principal, people, options)
    const missing = await checkFolders(namespace, wanted.paths, options)
    const uncreatable = missing.find((path) => !writeScopeOf(principal).has(path))
    if (uncreatable !== undefined) throw new DpsError('NOT_FOUND', `${uncreatable} does not exist`)
    const { id, secretHash, secret, text } = newToken()
    const parent = principal.token ?? ''
    const token = { id, secretHash, user, label: wanted.name, role, paths, parent, device } as const
    const times = await withOwnStart(wanted, (past) =>
      people.change(
        { type: 'createToken', ...token, ...past, ttlMs: lifetimeFor(principal, ttlMs, clock) },
        options,
      ),
    )
    await createFolders(namespace, missing, options)
    return { token: { ...token, ...times }, secret, text, createdFolders: missing }
  }

  return {
    inviteDevice: {
      verb: 'self',
      paths: noPaths,
      async run(request, call) {
        const ttlMs = request.ttlMs || CODE_TTL_MS
        if (ttlMs > CODE_TTL_MS_MAX) {
          throw new DpsError('INVALID_ARGUMENT', 'a device code can be valid for at most 30 days')
        }
        const addrs = addrsForCode(devices.nodes())
        const invited = { device: 'invited', ttlMs } as const
        const { token, secret, createdFolders } = await createToken(request, invited, call)
        const { id, expiresAtMs } = token
        const invitation = { clusterId: devices.clusterId(), invitationId: id, secret, expiresAtMs }
        return {
          code: encodeDeviceCode({ ...invitation, addrs }),
          device: deviceToWire(token, people),
          createdFolders,
          isLocalOnly: addrs.every(isLoopbackAddr),
        }
      },
    },
    addAppDevice: {
      verb: 'self',
      paths: noPaths,
      async run(request, call) {
        const wanted = { ...request, name: request.name || 'app' }
        if (request.ticket === '') {
          const { token, text } = await createToken(wanted, { device: 'joined', ttlMs: 0 }, call)
          const login = { loginName: loginNameOf(token.user), secret: text }
          return { device: deviceToWire(token, people), ...login, ...remote() }
        }
        // Create an expiring invitation, so that no token is left behind if the app has stopped
        // polling.
        const invited = { device: 'invited', ttlMs: APP_LOGIN_MS } as const
        const invite = async () => (await createToken(wanted, invited, call)).token
        return { device: deviceToWire(await appLogins.grant(request.ticket, invite), people) }
      },
    },
    showAppLogin: {
      verb: 'self',
      paths: noPaths,
      run({ ticket }, { from }) {
        const asker = appLogins.find(ticket)
        return asker ? { ...asker, isOpen: true, isSameAddress: asker.address === from } : {}
      },
    },
    listDevices: {
      verb: 'read',
      paths: noPaths,
      size: LISTING_SIZE,
      async run(_, call) {
        const nowMs = clock.now()
        const tokens = (await ownTokens(people, call))
          .filter(({ device }) => device !== undefined)
          .filter(({ expiresAtMs }) => expiresAtMs === 0 || expiresAtMs > nowMs)
          .filter(({ id }) => !people.isRevoked({ kind: 'token', id, version: 0 }))
          .sort((a, b) => a.createdAtMs - b.createdAtMs)
        const ids = tokens.filter(({ device }) => device === 'joined').map(({ id }) => id)
        const contacts = ids.length > 0 ? await devices.contacts(ids, call.options) : undefined
        return {
          devices: tokens.map((token) => {
            const contact = contacts?.get(token.id)
            const isOutdated = isOlderVersion(contact?.version, devices.ownVersion)
            const device = deviceToWire(token, people, contact)
            return { ...withVisiblePaths(device, people, call.principal), isOutdated }
          }),
        }
      },
    },
    reportDevice: {
      // Read-only devices may report too, because a report only changes the caller's own entry in
      // the device list.
      verb: 'read',
      paths: noPaths,
      size: { requestBytesMax: REPORT_BYTES_MAX },
      run({ pairs, version }, { principal, connection }) {
        const id = computerOf(principal, { people, devices })
        devices.reported(id, pairs.map(pairFromWire), isVersion(version) ? version : '')
        // Only the connection of its sync is refused, so a mount there can still save its changes.
        if (connection instanceof CallConnection)
          connection.refusal = refusalOfVersion('this device', version)
        return {}
      },
    },
    ...questionMethods({ people, devices, questions }),
  }
}

/** Returns the rights of the user who will own the device. */
async function holderOf(
  name: string,
  principal: Principal,
  people: UserControl,
  options: { signal: AbortSignal },
) {
  if (name === (principal.user ?? '')) return { role: roleOf(principal), paths: principal.paths }
  if (!principal.verbs.has('manage')) {
    throw new DpsError('PERMISSION_DENIED', 'only an admin can invite a device for another user')
  }
  await people.catchUp(options)
  const user = people.user(name)
  if (user !== undefined) return rightsOfUser(user)
  throw new DpsError('NOT_FOUND', `user '${name.slice(0, 80)}' not found`, {
    hint: 'list the users with: dps-node user ls',
  })
}

/**
 * Selects the addresses to put in a device code: the best address of each node, then the second
 * best, and so on. The first node's addresses come first.
 *
 * @throws FAILED_PRECONDITION if no node has an address
 */
function addrsForCode(nodes: readonly KnownNode[]): string[] {
  const all = nodes.flatMap(({ peerId, addrs }, node) =>
    // The first node is the inviting node. Its relays and two of its other addresses are chosen before
    // any of the others.
    addrs.map((addr, at) => {
      const turn = node > 0 ? at : relayIn(addr) ? 0 : at - 1
      return { addr: `${addr}/p2p/${peerId}`, turn }
    }),
  )
  if (all.length > 0) {
    const chosen = all.sort((a, b) => a.turn - b.turn).slice(0, TOKEN_ADDRS_MAX)
    return chosen.map(({ addr }) => addr)
  }
  throw new DpsError(
    'FAILED_PRECONDITION',
    'devices connect over TCP, but no node is listening on a TCP address',
    {
      hint: 'start the node in a mode other than local_only, with a TCP address in network.listen',
    },
  )
}

function pairFromWire(pair: PairReport): PairStatus {
  const { path, state, message, files, pending, conflicts, problems } = pair
  if (state === '') throw new DpsError('INVALID_ARGUMENT', 'the state of a sync pair is missing')
  return {
    path,
    state,
    message: message.slice(0, REPORT_MESSAGE_CHARS),
    files,
    pending,
    conflicts,
    problems,
  }
}

function deviceToWire(
  token: Omit<AccessToken, 'secretHash' | 'userId'>,
  people: Pick<UserControl, 'user' | 'suspendedGrants'>,
  contact?: LastContact,
): Init<Device> {
  const { id, label: name, user, role, paths, createdAtMs, expiresAtMs } = token
  const { pairs = [], contactAtMs: lastContactMs = 0, isOnline = false } = contact ?? {}
  const urgent = PAIR_STATES.find((known) => pairs.some(({ state }) => state === known))
  const joinedState = isOnline ? (urgent ?? 'online') : 'offline'
  return {
    id,
    name,
    user,
    createdAtMs,
    expiresAtMs,
    lastContactMs,
    version: contact?.version ?? '',
    // Members forward states as strings. A state that only a newer member knows is sent as
    // unspecified.
    pairs: pairs as PairReport[],
    readOnly: role === 'reader',
    paths,
    readOnlyPaths: readOnlyPathsOf(token, people),
    suspendedPaths: suspendedPathsOf(token, people),
    state: token.device === 'invited' ? 'invited' : joinedState,
  }
}
