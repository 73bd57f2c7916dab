/**
 * Parses untrusted input that several modules receive: XML, IP addresses and ignore patterns.
 *
 * Goals: one parser for each format: a maintained library, with our limits around it.
 * Non-goals: formats that only one module reads, and the messages of `protos/`.
 */
export * from './ignore-patterns.js'
export { isLoopback, networkOf, parseIp } from './ip.js'
export { parseXmlTree, type XmlTag } from './xml.js'
