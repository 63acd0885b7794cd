// A NestJS application for e2e/clients/python/switching.py, which describes the commands.
// Only the function `transport` differs between RabbitMQ and Kafka.
const load = require('node:module').createRequire(`${__dirname}/../../../bin/peers/nestjs/`);
load('reflect-metadata');
const { Controller, Module } = load('@nestjs/common');
const { NestFactory } = load('@nestjs/core');
const { ClientProxyFactory, Ctx, EventPattern, Payload, Transport } = load('@nestjs/microservices');
const { lastValueFrom } = load('rxjs');

function transport(exchange, kind, service) {
  const headers = { tenant: 'nörd' };
  if (kind === 'rabbit') {
    const urls = [`amqp://${process.env.AMQP_ADDRESS}`];
    const own = service ? { queue: `${exchange}.${service}` } : { headers, persistent: true };
    return { transport: Transport.RMQ, options: { urls, exchange, wildcards: true, ...own } };
  }
  const client = { brokers: [process.env.KAFKA_ADDRESS] };
  const own = service
    ? {
        consumer: { groupId: `${exchange}.${service}` },
        deserializer: { deserialize: ({ value }) => value },
      }
    : {
        producerOnlyMode: true,
        serializer: { serialize: (data, { pattern }) => ({ key: data.customer, headers, value: JSON.stringify({ pattern, data }) }) },
      };
  return { transport: Transport.KAFKA, options: { client, ...own } };
}

// Applies the decorators by hand, which spares a TypeScript compiler.
function serviceModule(exchange, service) {
  class Orders {
    handle(order, context) {
      const message = context.getMessage();
      const { tenant } = (message.properties ?? message).headers;
      console.log('@handled', JSON.stringify({ service, order, headers: { tenant }, partition: message.partition }));
    }
  }
  Payload()(Orders.prototype, 'handle', 0);
  Ctx()(Orders.prototype, 'handle', 1);
  EventPattern([`${exchange}.created`, `${exchange}.paid`])(Orders.prototype, 'handle', Object.getOwnPropertyDescriptor(Orders.prototype, 'handle'));
  Controller()(Orders);
  class Service {}
  Module({ controllers: [Orders] })(Service);
  return Service;
}

const services = {};
let shop;
const commands = {
  async produce(exchange, kind) {
    await shop?.client.close();
    shop = { exchange, client: ClientProxyFactory.create(transport(exchange, kind)) };
  },
  async consume(exchange, kind, service) {
    const options = { ...transport(exchange, kind, service), logger: ['error', 'warn'] };
    services[service] = await NestFactory.createMicroservice(serviceModule(exchange, service), options);
    await services[service].listen();
  },
  stop: (service) => services[service].close(),
  send: (event, ...json) => lastValueFrom(shop.client.emit(`${shop.exchange}.${event}`, JSON.parse(json.join(' ')))),
};

(async () => {
  for await (const line of require('node:readline').createInterface({ input: process.stdin })) {
    const [command, ...words] = line.split(' ');
    await commands[command](...words);
    console.log('@done');
  }
  process.exit();
})();
