/** A line to the API of a node that counts its bytes, and that a test can cut. */
import { once } from 'node:events'
import { type AddressInfo, connect, createServer } from 'node:net'
import { cleanUp } from './temp.js'

export interface Traffic {
  sent: number
  received: number
}

export class CountingProxy {
  url = ''
  /** As the client sees it. */
  traffic: Traffic = { sent: 0, received: 0 }
  /**
   * Called for each piece from the node. If it returns true, the connection ends after that piece.
   */
  cuts: (traffic: Traffic) => boolean = () => false
  #cutsSent = () => false

  static async to(url: string): Promise<CountingProxy> {
    const proxy = new CountingProxy()
    const server = createServer({ noDelay: true }, (near) => {
      const far = connect({ port: Number(new URL(url).port), host: '127.0.0.1', noDelay: true })
      near
        .on('data', ({ length }) => (proxy.traffic.sent += length))
        .on('error', () => far.destroy())
        .on('close', () => far.destroy())
      near.pipe(far).pipe(near)
      near.on('data', () => {
        if (far.writableEnded || !proxy.#cutsSent()) return
        near.unpipe(far).pause()
        far.unpipe(near).resume().end()
        far.once('close', () => near.destroy())
      })
      far.on('error', () => near.destroy())
      far.on('data', ({ length }) => {
        if (near.writableEnded) return
        proxy.traffic.received += length
        if (!proxy.cuts(proxy.traffic)) return
        far.unpipe(near).destroy()
        near.end()
      })
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    cleanUp(() => void server.close())
    proxy.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`
    return proxy
  }

  /** Like {@link cutEvery}, for the bytes to the node. */
  cutSentEvery(stepBytes: number, times: number, onCut = () => {}): void {
    let [left, atBytes] = [times, this.traffic.sent + stepBytes]
    this.#cutsSent = () => {
      if (left === 0 || this.traffic.sent < atBytes) return false
      left--
      atBytes = this.traffic.sent + stepBytes
      onCut()
      return true
    }
  }

  /** Cuts a connection after each `stepBytes` from the node, so many times. */
  cutEvery(stepBytes: number, times: number, onCut = () => {}): void {
    let [left, atBytes] = [times, this.traffic.received + stepBytes]
    this.cuts = ({ received }) => {
      if (left === 0 || received < atBytes) return false
      left--
      atBytes = received + stepBytes
      onCut()
      return true
    }
  }
}
