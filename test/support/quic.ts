import '../../src/network/workarounds/polyfill.js'

export const QUIC_LOOPBACK = '/ip4/127.0.0.1/udp/0/quic-v1'

/** Whether this system has the compiled module of QUIC. */
export async function canLoadQuic(): Promise<boolean> {
  try {
    await import('@chainsafe/libp2p-quic')
    return true
  } catch {
    console.log('notice: tests of QUIC need its compiled module, which does not load here')
    return false
  }
}
