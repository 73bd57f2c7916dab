/**
 * A port forwarding client for home routers that implement UPnP Internet Gateway Device version 1
 * or 2. Any machine on the local network can respond to a search, so all responses are subject to
 * size and time limits.
 */
import { createSocket } from 'node:dgram'
import { on, once } from 'node:events'
import { type IncomingMessage, request } from 'node:http'
import { isIPv4 } from 'node:net'
import { childController, Deadline, DpsError } from '../../base/index.js'
import { parseXmlTree, type XmlTag } from '../../parsing/index.js'

const SSDP = { address: '239.255.255.250', port: 1900 }
const SEARCH_TIMEOUT_MS = 3000
const REQUEST_TIMEOUT_MS = 5000
const ANSWER_BYTES_MAX = 256 * 1024
const FORWARDING_SERVICE = /^urn:schemas-upnp-org:service:WAN(IP|PPP)Connection:[12]$/
/** UPnP error codes. */
const PORT_IS_TAKEN = '718'
const ONLY_PERMANENT_LEASES = '725'

export interface PortMapping {
  protocol: 'TCP' | 'UDP'
  externalPort: number
  internalPort: number
}

/**
 * A client for the port forwarding service of one UPnP router. Use {@link find} to discover one.
 */
export class UpnpRouter {
  /** This machine's IP address on the router's network. */
  readonly localIp: string
  readonly #service: string
  readonly #controlUrl: URL

  private constructor(localIp: string, service: string, controlUrl: URL) {
    this.localIp = localIp
    this.#service = service
    this.#controlUrl = controlUrl
  }

  /**
   * Searches for a UPnP router on the networks of the given local IP addresses, and returns the
   * first one that responds.
   * @throws DpsError UNAVAILABLE if no router is found
   */
  static async find(localIps: readonly string[], stop: AbortSignal): Promise<UpnpRouter> {
    const search = childController(stop)
    try {
      return await Promise.any(localIps.map((ip) => UpnpRouter.#findFrom(ip, search.signal)))
    } catch (cause) {
      throw new DpsError('UNAVAILABLE', 'no router responded to UPnP discovery', { cause })
    } finally {
      search.abort()
      search.dispose()
    }
  }

  static async #findFrom(localIp: string, signal: AbortSignal): Promise<UpnpRouter> {
    for await (const location of searchGateways(localIp, signal)) {
      const description = await fetchXml(location, localIp, signal).catch(() => undefined)
      const routers = elementsOf('service', description).flatMap((service) => {
        const type = textOf('serviceType', service)
        const path = textOf('controlURL', service)
        if (!FORWARDING_SERVICE.test(type) || !URL.canParse(path, location.href)) return []
        const url = new URL(path, location)
        return url.hostname === location.hostname ? [new UpnpRouter(localIp, type, url)] : []
      })
      // A router may list several internet connections, only one of which is in use.
      for (const router of routers) {
        const ip = await router.publicIp(signal).catch(() => '')
        if (ip !== '' && ip !== '0.0.0.0') return router
      }
      if (routers[0] !== undefined) return routers[0]
    }
    throw new DpsError('UNAVAILABLE', `no router responded on the network of ${localIp}`)
  }

  /** Returns the router's external IPv4 address, or an empty string if it has none. */
  async publicIp(signal: AbortSignal): Promise<string> {
    const ip = textOf('NewExternalIPAddress', await this.#call('GetExternalIPAddress', {}, signal))
    return isIPv4(ip) ? ip : ''
  }

  /**
   * Forwards a port to this machine, or renews the lease of an existing mapping.
   * @returns false if the router already forwards this port to another machine
   * @throws DpsError FAILED_PRECONDITION if the router refuses for any other reason
   */
  async add(mapping: PortMapping, leaseSeconds: number, signal: AbortSignal): Promise<boolean> {
    const values = {
      ...keyOf(mapping),
      NewInternalPort: mapping.internalPort,
      NewInternalClient: this.localIp,
      NewEnabled: 1,
      NewPortMappingDescription: 'dps-node',
      NewLeaseDuration: leaseSeconds,
    }
    const answer = await this.#call('AddPortMapping', values, signal)
    if (elementsOf('AddPortMappingResponse', answer).length > 0) return true
    const code = textOf('errorCode', answer)
    if (code === PORT_IS_TAKEN) return false
    if (code === ONLY_PERMANENT_LEASES && leaseSeconds > 0) return this.add(mapping, 0, signal)
    const problem = `the router refused to forward port ${mapping.externalPort} (UPnP error ${Number(code)})`
    throw new DpsError('FAILED_PRECONDITION', problem)
  }

  /** Asks the router to delete a port mapping. An error response from the router is ignored. */
  async remove(mapping: PortMapping, signal: AbortSignal): Promise<void> {
    await this.#call('DeletePortMapping', keyOf(mapping), signal)
  }

  async #call(
    action: string,
    values: Record<string, string | number>,
    signal: AbortSignal,
  ): Promise<XmlTag> {
    const elements = Object.entries(values).map(([name, value]) => `<${name}>${value}</${name}>`)
    const body =
      '<?xml version="1.0"?><s:Envelope xmlns:s="http://schemas.xmlsoap.org/soap/envelope/" ' +
      's:encodingStyle="http://schemas.xmlsoap.org/soap/encoding/"><s:Body>' +
      `<u:${action} xmlns:u="${this.#service}">${elements.join('')}</u:${action}></s:Body></s:Envelope>`
    const soap = { action: `${this.#service}#${action}`, body }
    try {
      return await fetchXml(this.#controlUrl, this.localIp, signal, soap)
    } catch (cause) {
      const problem = `the router at ${this.#controlUrl.hostname} is not responding`
      throw new DpsError('UNAVAILABLE', problem, { cause })
    }
  }
}

function keyOf({ externalPort, protocol }: PortMapping) {
  return { NewRemoteHost: '', NewExternalPort: externalPort, NewProtocol: protocol }
}

/**
 * Searches for gateways with SSDP and yields the URL of each one's device description. The search
 * ends by throwing when it times out.
 */
async function* searchGateways(localIp: string, stop: AbortSignal): AsyncGenerator<URL> {
  const socket = createSocket('udp4')
  const deadline = new Deadline(SEARCH_TIMEOUT_MS, { signal: stop })
  const { signal } = deadline
  try {
    await once(socket.bind(0, localIp), 'listening', { signal })
    socket.setMulticastInterface(localIp)
    const answers = on(socket, 'message', { signal })
    for (const version of [1, 2]) {
      const lines = [
        'M-SEARCH * HTTP/1.1',
        `HOST: ${SSDP.address}:${SSDP.port}`,
        'MAN: "ssdp:discover"',
        'MX: 1',
        `ST: urn:schemas-upnp-org:device:InternetGatewayDevice:${version}`,
      ]
      socket.send(`${lines.join('\r\n')}\r\n\r\n`, SSDP.port, SSDP.address)
    }
    for await (const [bytes, sender] of answers) {
      const location = /^location:\s*(http:\S+)/im.exec(String(bytes))?.[1] ?? ''
      // Only accept a URL on the sender's own host. Otherwise, a forged response could make this
      // node send requests to any server.
      if (URL.canParse(location) && new URL(location).hostname === sender.address) {
        yield new URL(location)
      }
      signal.throwIfAborted()
    }
  } finally {
    deadline.clear()
    socket.on('error', () => {}).close()
  }
}

/** Sends an HTTP request and returns the parsed XML response, even if it has an error status. */
async function fetchXml(
  url: URL,
  localAddress: string,
  stop: AbortSignal,
  soap?: { action: string; body: string },
): Promise<XmlTag> {
  const deadline = new Deadline(REQUEST_TIMEOUT_MS, { signal: stop })
  const { signal } = deadline
  const post = soap && {
    method: 'POST',
    headers: { 'Content-Type': 'text/xml; charset="utf-8"', SOAPAction: `"${soap.action}"` },
  }
  try {
    const response = await new Promise<IncomingMessage>((resolve, reject) => {
      const options = { localAddress, signal, agent: false, ...post }
      request(url, options, resolve).on('error', reject).end(soap?.body)
    })
    let text = ''
    for await (const piece of response.setEncoding('utf8')) {
      text += piece
      if (text.length > ANSWER_BYTES_MAX)
        throw new DpsError('UNAVAILABLE', "the router's response is too large")
    }
    // Many routers don't escape their names.
    return await parseXmlTree(text, { isLenient: true })
  } finally {
    deadline.clear()
  }
}

/** Returns all elements with the given name, at any depth and with any namespace prefix. */
function elementsOf(name: string, xml: XmlTag | string | undefined): XmlTag[] {
  if (typeof xml !== 'object') return []
  if (xml.name.split(':').at(-1) === name) return [xml]
  return xml.children.flatMap((child) => elementsOf(name, child))
}

function textOf(name: string, xml: XmlTag): string {
  const [text] = elementsOf(name, xml)[0]?.children ?? []
  return typeof text === 'string' ? text.trim() : ''
}
