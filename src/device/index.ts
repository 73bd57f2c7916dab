/**
 * A device: a computer that uses the drive without being a member. It has a token and the addresses of the nodes, and
 * calls the API of whichever node answers, over libp2p.
 *
 * Goals: a node that dies, is silent or has no quorum is replaced within seconds. No DHT, store or Raft is loaded.
 * Non-goals: repeating calls. One that was under way when its node failed may have taken effect, so its caller decides.
 *
 * @example
 * const link = DeviceLink.open(dataDir)
 * const { entry } = await link.client().namespace.statPath({ path: '/' })
 * await link.close()
 */
export { DeviceDaemon, type DevicePartInit, type DeviceStatus } from './daemon.js'
export { DeviceLink } from './link.js'
export { checkCode, forgetCluster, joinCluster, leaveCluster } from './pairing.js'
