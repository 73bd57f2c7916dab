/**
 * A device is a computer that uses the drive without being a cluster member. It has a token and the
 * nodes' addresses, and calls the API of any reachable node over libp2p.
 *
 * Goals: fail over within seconds if a node dies, stops responding or loses its quorum. Load no
 * DHT, store or Raft code.
 *
 * Non-goals: retrying calls. A call that was in flight when its node failed may have taken effect,
 * so the caller decides whether to retry it.
 *
 * @example
 * const link = DeviceLink.open(dataDir)
 * const { entry } = await link.client().namespace.statPath({ path: '/' })
 * await link.close()
 */
export { DeviceDaemon, type DevicePartInit, type DeviceStatus } from './daemon.js'
export { type DavPassword, DavPasswords } from './dav-passwords.js'
export { DeviceLink } from './link.js'
export { checkCode, forgetCluster, joinCluster, leaveCluster } from './pairing.js'
