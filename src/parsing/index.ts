/**
 * Parses the kinds of untrusted input that several modules receive: XML, IP addresses, relay
 * addresses, DNS names and ignore patterns.
 *
 * Goals: one parser per format, each a maintained library wrapped in our own limits.
 *
 * Non-goals: formats that only one module reads, and the messages in `protos/`.
 */
export * from './circuit.js'
export * from './ignore-patterns.js'
export { isLoopback, networkOf, parseIp, rangeOf } from './ip.js'
export { parseWebName } from './web-name.js'
export { parseXmlTree, type XmlTag } from './xml.js'
