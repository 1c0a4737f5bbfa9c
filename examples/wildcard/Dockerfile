# The job for DNS-01 challenges: lexicon, which knows the APIs of many DNS providers.
FROM python:3.15-slim

COPY requirements.txt /
RUN pip install --no-cache-dir --requirement /requirements.txt
COPY dns-job /usr/local/bin/
RUN chmod 755 /usr/local/bin/dns-job

USER nobody
ENTRYPOINT ["dns-job"]
