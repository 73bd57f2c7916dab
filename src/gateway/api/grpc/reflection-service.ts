/**
 * gRPC server reflection, which lets tools such as grpcurl discover the API's services, methods and
 * messages.
 */
import { type DescFile, type DescMessage, toBinary } from '@bufbuild/protobuf'
import { FileDescriptorProtoSchema } from '@bufbuild/protobuf/wkt'
import { ERROR_CODES } from '../../../base/index.js'
import type { ApiMethod, ServiceMethods } from '../methods.js'
import type { ServerReflection, ServerReflectionRequest } from './codec.js'

/**
 * Implements the gRPC `ServerReflection` service.
 *
 * @param methods returns all the methods that the API serves
 */
export function reflectionService(
  methods: () => readonly ApiMethod[],
): ServiceMethods<typeof ServerReflection> {
  let found: Directory | undefined
  return {
    serverReflectionInfo: {
      verb: 'probe',
      async *run(requests) {
        found ??= directoryOf(methods())
        for await (const request of requests) {
          const messageResponse = answer(request, found)
          yield { validHost: request.host, originalRequest: request, messageResponse }
        }
      },
    },
  }
}

interface Directory {
  services: readonly string[]
  /** Proto files, indexed by file name and by the name of every symbol that they define. */
  files: ReadonlyMap<string, DescFile>
}

function answer(
  { messageRequest: { case: kind, value } }: ServerReflectionRequest,
  all: Directory,
) {
  if (kind === 'listServices') {
    const service = all.services.map((name) => ({ name }))
    return { case: 'listServicesResponse' as const, value: { service } }
  }
  const isFile = kind === 'fileByFilename' || kind === 'fileContainingSymbol'
  const file = isFile ? all.files.get(value) : undefined
  if (file !== undefined) {
    const fileDescriptorProto = [...withDependencies(file)].map(({ proto }) =>
      toBinary(FileDescriptorProtoSchema, proto),
    )
    return { case: 'fileDescriptorResponse' as const, value: { fileDescriptorProto } }
  }
  const errorCode = ERROR_CODES.NOT_FOUND.grpc
  const errorMessage = `not found: ${isFile ? value : kind}`
  return { case: 'errorResponse' as const, value: { errorCode, errorMessage } }
}

function directoryOf(methods: readonly ApiMethod[]): Directory {
  const services = new Set(methods.map(({ desc }) => desc.parent))
  const files = new Map<string, DescFile>()
  const addMessage = (file: DescFile, message: DescMessage) => {
    files.set(message.typeName, file)
    for (const nested of message.nestedMessages) addMessage(file, nested)
    for (const nested of message.nestedEnums) files.set(nested.typeName, file)
  }
  for (const { file: own } of services) {
    for (const file of withDependencies(own)) {
      files.set(file.proto.name, file)
      for (const message of file.messages) addMessage(file, message)
      for (const { typeName } of file.enums) files.set(typeName, file)
      for (const service of file.services) {
        files.set(service.typeName, file)
        for (const { name } of service.methods) files.set(`${service.typeName}.${name}`, file)
      }
    }
  }
  return { services: [...services].map(({ typeName }) => typeName), files }
}

function withDependencies(file: DescFile, found = new Set<DescFile>()): Set<DescFile> {
  found.add(file)
  for (const other of file.dependencies) if (!found.has(other)) withDependencies(other, found)
  return found
}
