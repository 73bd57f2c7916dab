/** What the audit log says about each command. A new command doesn't compile without its line here. Pure. */
import { DAY_MS, HOUR_MS, humanBytes, plural } from '../../base/index.js'
import type { Deed } from '../audit/index.js'
import type { Getter } from '../machine/index.js'
import { readNode } from '../members/index.js'
import { pastVersionOf, pathAt } from '../namespace/index.js'
import { type AccessToken, readLogins, readToken, readUser } from '../users/index.js'
import type { CommandOf, CommandType } from './handlers.js'

/** An app that logs in by a QR code needs no invitation. */
const DEVICE_ACTIONS = { invited: 'inviteDevice', joined: 'joinDevice' } as const

/**
 * Gets the state before the command, which may still be refused. A command that changes nothing gets no entry.
 *
 * @returns undefined if this use of the command changes no rights or members
 */
type Describe<T extends CommandType> = (command: CommandOf<T>, before: Getter) => Deed | undefined

/** `null`: the command never changes rights, members or the rules for keeping data. */
export const DEEDS: { readonly [T in CommandType]: Describe<T> | null } = {
  // Vaults
  putVault: ({ name, formerId, settings: { location, endpoint, paths } }) => ({
    action: formerId === '' ? 'addVault' : 'setVault',
    subject: withValues(name, [location, endpoint, ...paths]),
  }),
  removeVault: ({ name }) => ({ subject: name }),
  claimVault: null,
  noteVault: null,
  noteColdFault: null,
  coolContents: null,
  noteUse: null,

  // People and programs
  setUser: ({ name, isNew, role, paths, password, passkey, removedPasskey }, before) => {
    const changes = [
      role,
      ...(paths ?? []),
      password && 'new password',
      passkey && `new passkey '${passkey.name}'`,
      removedPasskey && 'passkey removed',
    ]
    if (!isNew && !changes.some(Boolean)) return undefined
    const isOwnSecret = !isNew && role === undefined && paths === undefined
    return {
      action: isNew ? 'addUser' : 'setUser',
      subject: withValues(name, changes),
      isRoutine: isOwnSecret && readUser(before, name)?.role !== 'admin',
    }
  },
  resetUser: ({ name }) => ({ subject: withValues(name, ['no password, no passkeys']) }),
  removeUser: ({ name }) => ({ subject: name }),
  // The node that has checked the password records the login.
  addLogin: null,
  // Stars are private.
  setStars: null,
  endLogins: ({ user, ids }, before) => {
    const ended = readLogins(before, user).filter(({ id }) => ids.includes(id))
    const names = ended.map(({ name, nodeName }) => `${name} at ${nodeName}`)
    return { action: 'endLogin', subject: withValues(user, names), isRoutine: true }
  },
  createToken: (token) => ({
    action: token.device
      ? DEVICE_ACTIONS[token.device]
      : token.share
        ? 'createLink'
        : 'createToken',
    subject: withValues(tokenName(token), [
      token.share ?? token.role,
      lifetime(token.ttlMs),
      token.password && 'with a password',
      ...token.paths.slice(1),
    ]),
    path: token.paths[0],
    isRoutine: token.role !== 'admin',
  }),
  joinDevice: ({ id, name }, before) => {
    const invitation = readToken(before, id)
    return { subject: withValues(invitation ? tokenName(invitation) : id, [name]), isRoutine: true }
  },
  setLink: ({ id, share, ttlMs, password, limitBytes, limitFiles }, before) => {
    const link = readToken(before, id)
    const changes = [
      share,
      ttlMs !== undefined && lifetime(ttlMs),
      password && (password === 'none' ? 'no password' : 'new password'),
      limitBytes !== undefined && sizeLimit(limitBytes),
      limitFiles !== undefined &&
        (limitFiles === 0 ? 'any number of files' : plural(limitFiles, 'file')),
    ]
    const subject = withValues(link ? tokenName(link) : id, changes)
    return { subject, path: link?.paths[0], isRoutine: true }
  },
  removeTokens: ({ ids }, before) => {
    const tokens = ids.flatMap((id) => readToken(before, id) ?? [])
    const areAll = (field: 'share' | 'device') => tokens.every((token) => token[field])
    const kind = areAll('share') ? 'Link' : areAll('device') ? 'Device' : 'Token'
    const names = tokens.map(tokenName).join(', ')
    if (tokens.length === 1) {
      return { action: `remove${kind}`, subject: names, path: tokens[0]!.paths[0], isRoutine: true }
    }
    return { action: `remove${kind}s`, subject: `${tokens.length}: ${names}`, isRoutine: true }
  },
  createS3Key: ({ id, path, readOnly }) => ({
    subject: withValues(id, [readOnly ? 'reader' : 'writer']),
    path,
  }),
  removeS3Key: ({ id }) => ({ subject: id }),
  setPublicAccess: ({ directoryId, policy, hasPublicAcl, hasObjectAcls }, before) => {
    const grants = policy?.grants.map(({ action, pattern }) => `${action} ${pattern}`)
    const changes = [
      grants && (grants.length > 0 ? `anybody may ${grants.join(', ')}` : 'no policy'),
      hasPublicAcl !== undefined && (hasPublicAcl ? 'anybody may list' : 'no public ACL'),
      hasObjectAcls !== undefined && (hasObjectAcls ? 'public objects' : 'no public objects'),
    ]
    const path = pathAt(before, { directoryId, names: [] })
    return { subject: changes.filter(Boolean).join(', '), path, isRoutine: true }
  },

  // Keys
  setAuthority: ({ name }) => ({ action: 'createCertificateAuthority', subject: name }),
  replaceAuthority: ({ name }) => ({ action: 'replaceCertificateAuthority', subject: name }),
  finishRevocation: ({ peerId, historyKeyId }, before) => ({
    subject: withValues(nodeName(before, peerId), [historyKeyId && `new key ${historyKeyId}`]),
  }),
  setHistoryKey: ({ id }) => ({ subject: id }),

  // Members
  foundCluster: null,
  noteSetBack: () => ({ subject: 'the drive' }),
  refoundCluster: ({ lost }, before) => ({
    action: 'recoverCluster',
    subject: `without ${lost.map((peerId) => nodeName(before, peerId)).join(', ')}`,
  }),
  createInvitation: ({ id, ttlMs, usesMax }) => ({
    subject: withValues(id, [lifetime(ttlMs), usesMax === 1 ? 'once' : `${usesMax} times`]),
  }),
  endInvitations: ({ ids }) => ({ subject: ids.join(', ') }),
  admitNode: ({ name, peerId, invitationId }) => ({
    subject: `${name} (${peerId}): invitation ${invitationId}`,
  }),
  setWantedRole: ({ peerId, wantedRole }, before) => ({
    action: 'setNodeRole',
    subject: withValues(nodeName(before, peerId), [wantedRole]),
  }),
  retireNode: ({ peerId, revocation }, before) => ({
    action: 'removeNode',
    subject: withValues(nodeName(before, peerId), [revocation]),
  }),
  giveUpNode: ({ peerId }, before) => ({
    action: 'removeNode',
    subject: withValues(nodeName(before, peerId), ['it never answered']),
  }),
  drainNode: ({ peerId, draining }, before) => ({
    action: draining ? 'drainNode' : 'undrainNode',
    subject: nodeName(before, peerId),
  }),
  setNode: ({ peerId, kind, capacityBytes, name, zone }, before) => ({
    subject: withValues(nodeName(before, peerId), [
      kind,
      capacityBytes !== undefined && `capacity ${sizeLimit(capacityBytes)}`,
      name !== undefined && `name '${name}'`,
      zone !== undefined && `zone '${zone}'`,
    ]),
  }),
  // Entries show the name of a node, so it must not change unnoticed.
  describeNode: ({ peerId, name }, before) => {
    const node = readNode(before, peerId)
    if (node === undefined || node.isNameSet || node.name === name) return undefined
    return { action: 'renameNode', subject: withValues(nodeName(before, peerId), [name]) }
  },
  setClusterMode: ({ mode }) => ({ subject: mode }),
  observeNode: null,
  forgetNode: null,
  awaitNode: null,
  setNodeMacs: null,
  pruneInvitations: null,

  // What is kept, and for how long
  setQuota: ({ place, limitBytes }, before) => ({
    subject: sizeLimit(limitBytes),
    path: pathAt(before, place),
  }),
  setPolicy: ({ name, policy: { needed, shards, announce } }) => ({
    subject: withValues(name, [`${needed} of ${shards}`, announce && 'announced']),
  }),
  removePolicy: ({ name }) => ({ subject: name }),
  setRetention: ({ allMs, hourlyMs, dailyMs, weeklyMs, monthlyMs, lockMs }) => ({
    subject: [
      `all ${duration(allMs)}`,
      `hourly ${duration(hourlyMs)}`,
      `daily ${duration(dailyMs)}`,
      `weekly ${duration(weeklyMs)}`,
      `monthly ${duration(monthlyMs)}`,
      `lock ${duration(lockMs)}`,
    ].join(', '),
  }),
  setUndoWindow: ({ windowMs }) => ({ subject: duration(windowMs), path: '/' }),
  setFolderWindow: ({ place, windowMs }, before) => ({
    action: 'setUndoWindow',
    subject: windowMs === undefined ? 'as the folder above' : duration(windowMs),
    path: pathAt(before, place),
  }),
  purge: ({ entries: [entry], versions: [number = 0] }, before) => ({
    path: entry
      ? pathAt(before, { directoryId: entry.directoryId, names: [entry.name] })
      : pastVersionOf(before, number)?.path,
    isPiece: true,
  }),
  releaseBlocks: null,
  countRunning: null,

  // Files. The history and the local audit logs have their changes.
  put: null,
  mkdir: null,
  rename: null,
  remove: null,
  prune: null,
  openTransaction: null,
  renewTransaction: null,
  closeTransactions: null,
  setAttributes: null,
  restore: null,
  dropVersions: null,
  copy: null,
  applyPolicy: null,
  inheritPolicy: null,
  setExpiry: null,
  expire: null,
  setUserAttribute: null,
  countAsUpload: null,
  countGuestFile: null,
  bringBack: null,
  describeObject: null,
  removeVersion: null,
  stackMarker: null,
  firstMarker: null,
  pinContent: null,
  unpinContent: null,

  // The work of the nodes
  raiseLevel: null,
  openSession: null,
  expireSessions: null,
  correctTime: null,
  correctDates: null,
  openLockSession: null,
  renewLockSession: null,
  endLockSessions: null,
  setLock: null,
  reviewLocks: null,
  confirmExtents: null,
  placeExtents: null,
  addSegments: null,
  setContentHash: null,
  unconfirmExtents: null,
  rewriteExtent: null,
  claimContents: null,
  rewriteContent: null,
  claimSlices: null,
  seal: null,
  signBlock: null,
}

/** Whether commands of this type need a proposer. */
export function isAudited(type: string): boolean {
  return Boolean(DEEDS[type as CommandType])
}

/** `mira: admin, new password` */
function withValues(name: string, values: readonly (string | false | undefined)[]): string {
  const given = values.filter(Boolean)
  return given.length === 0 ? name : `${name}: ${given.join(', ')}`
}

function tokenName({ id, user }: Pick<AccessToken, 'id' | 'user'>): string {
  return user === '' ? id : `${id} of ${user}`
}

function nodeName(state: Getter, peerId: string): string {
  const name = readNode(state, peerId)?.name
  return name ? `${name} (${peerId})` : peerId
}

function sizeLimit(bytes: number): string {
  return bytes === 0 ? 'no limit' : humanBytes(bytes)
}

function lifetime(ttlMs: number): string {
  return ttlMs === 0 ? 'no expiry' : `for ${duration(ttlMs)}`
}

/** Rounded, and written as the options of commands are. */
function duration(ms: number): string {
  if (ms >= 2 * DAY_MS) return `${Math.round(ms / DAY_MS)}d`
  if (ms >= HOUR_MS) return `${Math.round(ms / HOUR_MS)}h`
  return ms >= 60_000 ? `${Math.round(ms / 60_000)}m` : `${Math.round(ms / 1000)}s`
}
