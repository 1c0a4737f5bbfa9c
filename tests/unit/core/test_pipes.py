import asyncio
import os

import uvloop

from core.transport.pipes import reading


def test_all_data_is_read_up_to_the_end():
    async def main():
        read_end, write_end = os.pipe()

        def write():
            with open(write_end, "wb") as pipe:
                pipe.write(bytes(1 << 20))

        with reading(os.fdopen(read_end, "rb")) as reader:
            return (await asyncio.gather(reader.read(), asyncio.to_thread(write)))[0]

    assert uvloop.run(main()) == bytes(1 << 20)


def test_descriptor_is_closed_at_once_and_not_again():
    async def main():
        read_end, write_end = os.pipe()
        with reading(os.fdopen(read_end, "rb")) as reader:
            pass
        with os.fdopen(os.open(os.devnull, os.O_RDONLY)) as other, os.fdopen(write_end, "wb"):
            assert other.fileno() == read_end
            await asyncio.sleep(0.01)
            assert other.read() == ""
        assert reader.at_eof()

    uvloop.run(main())
