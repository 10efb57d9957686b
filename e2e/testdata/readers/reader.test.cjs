// Prints the size of each value that KafkaJS reads. Arguments: BOOTSTRAP TOPIC COUNT.
const { Kafka, logLevel } = require("kafkajs");

async function read(bootstrap, topic, count) {
  const kafka = new Kafka({ brokers: [bootstrap], logLevel: logLevel.NOTHING });
  const consumer = kafka.consumer({ groupId: `kafkajs-${topic}` });
  consumer.on(consumer.events.CRASH, ({ payload }) => {
    if (!payload.restart) {
      console.error(payload.error);
      process.exit(1);
    }
  });
  await consumer.subscribe({ topic, fromBeginning: true });
  let left = Number(count);
  await consumer.run({
    eachMessage: async ({ message }) => {
      console.log(message.value.length);
      left--;
      if (left === 0) process.exit(0);
    },
  });
}

read(...process.argv.slice(2));
